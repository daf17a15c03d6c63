import type { PanelFacts } from "../../state/panels";

export default {
  title: "Configuration",
  group: "Data",
  order: 20,
  letter: "n",
} satisfies PanelFacts;
