import type { PanelFacts } from "../../state/panels";

export default {
  title: "Latches",
  order: 60,
  needs: "lock:read",
  counts: { kind: "latch", title: "Latches" },
  isUsed: async (client, probe) => (await client.call("latches.list", probe)).latches.length > 0,
} satisfies PanelFacts;
