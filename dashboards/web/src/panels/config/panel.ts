import type { PanelFacts } from "../../state/panels";
import { session } from "../../state/session.svelte";
import { keysOf } from "./documents";

export default {
  title: "Configuration",
  group: "More",
  order: 100,
  letter: "n",
  isUsed: async (client, { namespace, ...probe }) => {
    // The request could be denied to a user who may read only some keys, so that user keeps the entry.
    if (session.readable) return session.readable.length > 0;
    return (await client.call("kv.range", { ...keysOf(namespace), ...probe, keys_only: true })).kvs.length > 0;
  },
} satisfies PanelFacts;
