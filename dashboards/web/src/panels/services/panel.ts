import type { PanelFacts } from "../../state/panels";

export default {
  title: "Services",
  group: "Main",
  order: 20,
  letter: "s",
  needs: "service:read",
} satisfies PanelFacts;
