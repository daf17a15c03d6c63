/** What keeps an instance from taking traffic. */

import type { StatusSources } from "coordinator-sdk/protocol";

const CAUSES = {
  operator: "an operator has set it to",
  host: "its host is",
  process: "its own process reports",
  check: "its health check reports",
  probe: "its probe reports",
} as const;

export function takesTraffic(status: string): boolean {
  return status === "passing" || status === "warning";
}

/** Describe the sources that keep an instance out of service; empty if there are none. */
export function causesOf(sources: StatusSources | null | undefined): string {
  const causes = (Object.keys(CAUSES) as (keyof typeof CAUSES)[]).flatMap((source) => {
    const [status, reason] = [sources?.[source], sources?.[`${source}_reason`]];
    return status && !takesTraffic(status) ? `${CAUSES[source]} ${status}${reason ? ` (${reason})` : ""}` : [];
  });
  return causes.join(", and ");
}

/** The sources after “Return to service”, which withdraws one of them at a time. */
export function afterReturn(sources: StatusSources): StatusSources {
  const withdrawn = (["operator", "host"] as const).find((source) => sources[source] && !takesTraffic(sources[source]));
  // The cluster also forgets the failure of a process without health checks.
  const isForgotten = !sources.check && sources.process === "critical";
  return { ...sources, [withdrawn ?? "process"]: "", ...(isForgotten && { process: "" }) };
}
