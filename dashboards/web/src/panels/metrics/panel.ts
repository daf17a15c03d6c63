import type { PanelFacts } from "../../state/panels";

export default {
  title: "Metrics",
  group: "Administration",
  order: 20,
  letter: "m",
  needs: "cluster:read",
  isLiveOnly: true,
} satisfies PanelFacts;
