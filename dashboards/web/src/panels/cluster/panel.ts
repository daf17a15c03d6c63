import type { PanelFacts } from "../../state/panels";

export default {
  title: "Cluster",
  group: "Administration",
  order: 10,
  letter: "a",
  needs: "cluster:read",
  isLiveOnly: true,
} satisfies PanelFacts;
