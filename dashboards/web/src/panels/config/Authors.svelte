<!-- Who changed a document, or its trial version, newest first. -->
<script lang="ts">
  import { encoded, type Bytes } from "../../lib/bytes";
  import { count } from "../../lib/format";
  import { cluster } from "../../state/cluster.svelte";
  import { place } from "../../state/place.svelte";
  import { resource } from "../../state/resource.svelte";
  import { moment } from "../../state/times.svelte";
  import Loaded from "../../ui/Loaded.svelte";
  import Since from "../../ui/Since.svelte";

  let { keys }: { keys: Bytes[] } = $props();

  const LIMIT = 20;
  const answer = resource({
    key: () => keys,
    isLiveOnly: true,
    ask: async () => {
      const asked = keys.map((key) => cluster.client.call("cluster.blame", { ...encoded({ key }), limit: LIMIT }));
      const lines = (await Promise.all(asked)).flatMap((changes) => changes.lines);
      // A revision that changed both keys is shown once.
      const byRevision = new Map(lines.map((line) => [line.revision, line]));
      return [...byRevision.values()].sort((a, b) => b.revision - a.revision).slice(0, LIMIT);
    },
    scopes: () => keys.map((key) => encoded({ key })),
  });
</script>

<Loaded of={answer}>
  {#snippet children(lines)}
    <ol reversed>
      {#each lines as line (line.revision)}
        <li class="small">
          <button
            type="button"
            class="quiet small mono"
            title="View the dashboard at this revision"
            onclick={() => place.travel(line.revision)}>{count(line.revision)}</button
          >
          by {line.actor || line.cause || line.origin || "an unknown client"}
          {#if line.clock_ms}
            <span class="dim" title={moment(line.clock_ms)}><Since ms={line.clock_ms} /> ago</span>
          {/if}
        </li>
      {/each}
    </ol>
  {/snippet}
</Loaded>
