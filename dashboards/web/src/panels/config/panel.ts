import type { PanelFacts } from "../../state/panels";
import { place } from "../../state/place.svelte";
import { session } from "../../state/session.svelte";
import { keysOf, readableKeysOf } from "./read";

export default {
  title: "Configuration",
  order: 100,
  letter: "n",
  isReadable: () => readableKeysOf(place.namespace).length > 0,
  isUsed: async (client, { namespace, ...probe }) => {
    // The request could be denied to a user who may read only some keys, so that user keeps the entry.
    if (session.readable) return readableKeysOf(namespace).length > 0;
    return (await client.call("kv.range", { ...keysOf(namespace), ...probe, keys_only: true })).kvs.length > 0;
  },
} satisfies PanelFacts;
