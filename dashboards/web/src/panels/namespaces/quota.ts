/** Usage compared with a quota, as the columns of a table. */

import type { Usage } from "coordinator-sdk/protocol";

import { count, size } from "../../lib/format";
import type { Column } from "../../ui/table";

export const NEARLY_FULL = 0.8;

/** The limit on overhead that a limit on bytes implies; 0 for none. */
export function allowanceOf(maxBytes: number): number {
  return maxBytes && Math.max(maxBytes, 1 << 20);
}

/** The used share of the tightest limit; undefined without a limit. */
function shareOf({ bytes, objects, overhead_bytes, max_bytes, max_objects }: Usage): number | undefined {
  if (!max_bytes && !max_objects) return undefined;
  const overhead = max_bytes && overhead_bytes / allowanceOf(max_bytes);
  return Math.max(max_bytes && bytes / max_bytes, max_objects && objects / max_objects, overhead);
}

function ofLimit(used: number, limit: number, format: (value: number) => string): string {
  return limit ? `${format(used)} of ${format(limit)}` : format(used);
}

export function usageColumns<T extends { usage: Usage }>(): Column<T>[] {
  return [
    {
      title: "Quota used",
      kind: "number",
      width: 170,
      value: ({ usage }) => shareOf(usage),
      text: ({ usage }) => {
        const share = shareOf(usage);
        return share === undefined ? "No limit" : `${Math.floor(100 * share)}%`;
      },
      note: ({ usage }) => ((shareOf(usage) ?? 0) >= 1 ? "Full: writes are rejected" : ""),
      tone: ({ usage }) => {
        const share = shareOf(usage) ?? 0;
        return share >= 1 ? "bad" : share > NEARLY_FULL ? "warn" : "";
      },
    },
    {
      title: "Size",
      kind: "number",
      width: 170,
      value: ({ usage }) => usage.bytes,
      text: ({ usage }) => ofLimit(usage.bytes, usage.max_bytes, size),
      isOptional: true,
    },
    {
      title: "Objects",
      kind: "number",
      width: 170,
      value: ({ usage }) => usage.objects,
      text: ({ usage }) => ofLimit(usage.objects, usage.max_objects, count),
      isOptional: true,
    },
  ];
}
