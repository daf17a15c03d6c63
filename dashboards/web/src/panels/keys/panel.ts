import type { PanelFacts } from "../../state/panels";

export default {
  title: "Keys",
  group: "Data",
  order: 10,
  letter: "k",
} satisfies PanelFacts;
