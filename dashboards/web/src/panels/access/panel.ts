import type { PanelFacts } from "../../state/panels";

export default {
  title: "Access",
  group: "Administration",
  order: 60,
  letter: "u",
  needs: "auth:admin",
  isLiveOnly: true,
} satisfies PanelFacts;
