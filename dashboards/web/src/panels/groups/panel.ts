import type { PanelFacts } from "../../state/panels";

export default {
  title: "Groups",
  group: "Coordination",
  order: 20,
  needs: "lock:read",
  counts: { kind: "holder", title: "Group participants" },
} satisfies PanelFacts;
