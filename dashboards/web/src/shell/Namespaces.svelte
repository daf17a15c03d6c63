<!-- The namespace selector. Finds the namespaces with a skip scan over the domains' records, if the user may. -->
<script lang="ts">
  import { bytesOf, encoded, toBase64, UNBOUNDED } from "../lib/bytes";
  import { unpack } from "../lib/systemkey";
  import { place } from "../state/place.svelte";
  import { resource } from "../state/resource.svelte";
  import { session } from "../state/session.svelte";
  import { cluster } from "../state/cluster.svelte";

  const LEAPS_MAX = 100;
  const uid = $props.id();

  const answer = resource<string[]>({ ask: find, everyMs: 10_000 });
  const names = $derived([...new Set(["default", place.namespace, ...(answer.value ?? [])])].sort());

  async function find(revision: number): Promise<string[]> {
    if (!session.may("cluster:admin")) {
      const { namespaces } = await cluster.client.call("namespaces.list", { limit: LEAPS_MAX });
      return namespaces.map(({ name }) => name);
    }
    const namespaces: string[] = [];
    let start = Uint8Array.of(0);
    for (let leaps = 0; leaps < LEAPS_MAX; leaps++) {
      const range = encoded({ key: toBase64(start), range_end: UNBOUNDED });
      const { kvs } = await cluster.client.call("kv.range", {
        ...range,
        limit: 1,
        keys_only: true,
        revision,
        serializable: true,
        space: 1,
      });
      const first = kvs[0];
      if (!first) break;
      const key = bytesOf(first, "key");
      const [namespace] = unpack(key);
      if (namespace && typeof namespace === "string") namespaces.push(namespace);
      let end = 1; // skip to the end of the namespace
      while (end < key.length && (key[end] !== 0 || key[end + 1] === 0xff)) end += key[end] ? 1 : 2;
      start = Uint8Array.of(...key.subarray(0, end + 1), 0xff);
    }
    return namespaces;
  }
</script>

<label class="dim" for="{uid}-namespace">namespace</label>
<select
  id="{uid}-namespace"
  data-fact="namespace"
  title="Namespace"
  aria-label="Namespace"
  value={place.namespace}
  onchange={(event) => place.enter(event.currentTarget.value)}
>
  {#each names as name (name)}<option value={name}>{name}</option>{/each}
</select>

<style>
  select {
    min-width: 0;
    max-width: 160px;
  }

  /* A narrow bar has no space for the label. */
  @media (max-width: 1180px) {
    label {
      display: none;
    }
  }
</style>
