import type { PanelFacts } from "../../state/panels";

export default {
  title: "Namespaces",
  order: 75,
  needs: "quota:read",
  orNeeds: ["cluster:read", "cluster:admin"],
  isLiveOnly: true,
} satisfies PanelFacts;
