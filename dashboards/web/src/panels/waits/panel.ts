import type { PanelFacts } from "../../state/panels";

export default {
  title: "Wait graph",
  order: 80,
  letter: "q",
  needs: "lock:read",
  isLiveOnly: true,
} satisfies PanelFacts;
