import type { PanelFacts } from "../../state/panels";

export default {
  title: "Watchers",
  group: "Administration",
  order: 40,
  letter: "w",
  needs: "cluster:read",
  isLiveOnly: true,
} satisfies PanelFacts;
