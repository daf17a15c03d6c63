import type { PanelFacts } from "../../state/panels";

export default {
  title: "Keys",
  group: "More",
  order: 90,
  letter: "k",
} satisfies PanelFacts;
