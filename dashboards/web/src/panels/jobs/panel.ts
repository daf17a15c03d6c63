import type { PanelFacts } from "../../state/panels";

export default {
  title: "Jobs",
  group: "Work",
  order: 20,
  letter: "j",
  needs: "job:read",
  counts: [
    { kind: "holder", title: "Running jobs" },
    { kind: "job", title: "Finished jobs" },
  ],
} satisfies PanelFacts;
