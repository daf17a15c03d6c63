import type { PanelFacts } from "../../state/panels";

export default {
  title: "Groups",
  order: 50,
  needs: "lock:read",
  counts: { kind: "holder", title: "Group participants" },
  isUsed: async (client, probe) => (await client.call("groups.list", probe)).groups.length > 0,
} satisfies PanelFacts;
