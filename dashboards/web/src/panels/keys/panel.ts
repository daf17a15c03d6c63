import type { PanelFacts } from "../../state/panels";

export default {
  title: "Keys",
  order: 90,
  letter: "k",
} satisfies PanelFacts;
