import type { PanelFacts } from "../../state/panels";

export default {
  title: "Schedules",
  order: 30,
  letter: "c",
  needs: "schedule:read",
  counts: { kind: "schedule", title: "Schedules" },
  isUsed: async (client, probe) => (await client.call("schedules.list", probe)).schedules.length > 0,
} satisfies PanelFacts;
