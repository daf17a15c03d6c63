import type { PanelFacts } from "../../state/panels";

export default {
  title: "Consumer groups",
  order: 10,
  needs: "topic:subscribe",
  counts: { kind: "group", title: "Consumer groups", domain: "topics" },
  isUsed: async (client, probe) => (await client.call("consumers.list", probe)).groups.length > 0,
} satisfies PanelFacts;
