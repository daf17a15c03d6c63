import type { PanelFacts } from "../../state/panels";

export default {
  title: "Rate limits",
  order: 70,
  needs: "limit:read",
  counts: { kind: "limit", title: "Rate limits" },
  isUsed: async (client, probe) => (await client.call("limits.list", probe)).limits.length > 0,
} satisfies PanelFacts;
