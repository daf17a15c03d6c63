import type { PanelFacts } from "../../state/panels";

export default {
  title: "Sessions and leases",
  group: "Administration",
  order: 30,
  letter: "i",
  needs: "session:read",
  isLiveOnly: true,
} satisfies PanelFacts;
