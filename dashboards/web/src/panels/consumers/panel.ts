import type { PanelFacts } from "../../state/panels";

export default {
  title: "Consumer groups",
  group: "Work",
  order: 10,
  needs: "topic:subscribe",
  counts: { kind: "group", title: "Consumer groups", domain: "topics" },
} satisfies PanelFacts;
