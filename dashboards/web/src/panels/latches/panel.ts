import type { PanelFacts } from "../../state/panels";

export default {
  title: "Latches",
  group: "Coordination",
  order: 30,
  needs: "lock:read",
  counts: { kind: "latch", title: "Latches" },
} satisfies PanelFacts;
