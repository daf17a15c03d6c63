import type { PanelFacts } from "../../state/panels";

export default {
  title: "Elections",
  group: "Main",
  order: 40,
  letter: "e",
  needs: "election:read",
} satisfies PanelFacts;
