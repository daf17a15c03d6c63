import type { PanelFacts } from "../../state/panels";

export default {
  title: "Rate limits",
  group: "Coordination",
  order: 40,
  needs: "limit:read",
  counts: { kind: "limit", title: "Rate limits" },
} satisfies PanelFacts;
