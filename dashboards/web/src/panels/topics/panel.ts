import type { PanelFacts } from "../../state/panels";

export default {
  title: "Topics",
  group: "Main",
  order: 50,
  letter: "t",
  needs: "topic:subscribe",
} satisfies PanelFacts;
