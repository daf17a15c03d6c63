import type { PanelFacts } from "../../state/panels";

export default {
  title: "Locks",
  group: "Main",
  order: 30,
  letter: "l",
  needs: "lock:read",
} satisfies PanelFacts;
