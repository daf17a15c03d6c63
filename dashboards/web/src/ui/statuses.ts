/** The statuses of an instance, the worst first, and their symbols: color is never the only cue. */

import type { ServiceSummary } from "coordinator-sdk/protocol";

export const STATUSES = ["critical", "warning", "draining", "maintenance", "passing"] as const;

export const SIGNS: Record<string, string> = {
  critical: "✕",
  warning: "▲",
  draining: "○",
  maintenance: "◌",
  passing: "●",
};

/** How urgently a service needs attention: critical instances count first, then warnings. */
export function trouble({ statuses }: ServiceSummary): number {
  return (statuses["critical"] ?? 0) * 1e6 + (statuses["warning"] ?? 0);
}
