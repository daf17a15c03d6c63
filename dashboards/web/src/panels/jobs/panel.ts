import type { PanelFacts } from "../../state/panels";

export default {
  title: "Jobs",
  order: 20,
  letter: "j",
  needs: "job:read",
  counts: [
    { kind: "holder", title: "Running jobs" },
    { kind: "job", title: "Finished jobs" },
  ],
  isUsed: async (client, probe) => (await client.call("jobs.list", probe)).jobs.length > 0,
} satisfies PanelFacts;
