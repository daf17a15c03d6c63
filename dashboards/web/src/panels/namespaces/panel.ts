import type { PanelFacts } from "../../state/panels";

export default {
  title: "Namespaces",
  group: "Administration",
  order: 50,
  needs: "quota:read",
  orNeeds: ["cluster:read", "cluster:admin"],
  isLiveOnly: true,
} satisfies PanelFacts;
