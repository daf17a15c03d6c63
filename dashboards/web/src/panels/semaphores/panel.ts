import type { PanelFacts } from "../../state/panels";

export default {
  title: "Semaphores",
  order: 40,
  letter: "p",
  needs: "lock:read",
  counts: { kind: "holder", title: "Semaphore holders" },
  isUsed: async (client, probe) => (await client.call("semaphores.list", probe)).semaphores.length > 0,
} satisfies PanelFacts;
