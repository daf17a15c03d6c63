import type { PanelFacts } from "../../state/panels";

export default {
  title: "Overview",
  group: "Main",
  order: 10,
  letter: "o",
} satisfies PanelFacts;
