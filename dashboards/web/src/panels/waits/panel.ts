import type { PanelFacts } from "../../state/panels";

export default {
  title: "Wait graph",
  group: "Coordination",
  order: 90,
  letter: "q",
  needs: "lock:read",
  isLiveOnly: true,
} satisfies PanelFacts;
