<!-- The versions of a document, newest first. Of compacted ones, only the archived copies remain. -->
<script lang="ts">
  import { encoded, encodeText } from "../../lib/bytes";
  import { CHANGE, type Archived } from "../../lib/config";
  import { cluster } from "../../state/cluster.svelte";
  import { resource } from "../../state/resource.svelte";
  import { moment } from "../../state/times.svelte";
  import Loaded from "../../ui/Loaded.svelte";
  import RevisionButton from "../../ui/RevisionButton.svelte";
  import Since from "../../ui/Since.svelte";

  let { key, archive }: { key: string; archive: Archived[] } = $props();

  const LIMIT = 20;
  const keys = $derived([key, key + CHANGE].map(encodeText));
  const answer = resource({
    key: () => keys,
    isLiveOnly: true,
    ask: async () => {
      const asked = keys.map((key) => cluster.client.call("cluster.blame", { ...encoded({ key }), limit: LIMIT }));
      const lines = (await Promise.all(asked)).flatMap((changes) => changes.lines);
      // A revision that changed both keys is shown once.
      return new Map(lines.map((line) => [line.revision, line]));
    },
    scopes: () => keys.map((key) => encoded({ key })),
  });
  const copies = $derived(new Map(archive.filter(({ revision }) => revision).map((copy) => [copy.revision, copy])));
</script>

<Loaded of={answer}>
  {#snippet children(lines)}
    <ol reversed class="divided" data-fact="versions">
      {#each [...new Set([...lines.keys(), ...copies.keys()])].sort((a, b) => b - a).slice(0, LIMIT) as revision (revision)}
        {@const line = lines.get(revision)}
        {@const copy = copies.get(revision)}
        <li class="small">
          {#if line}
            <RevisionButton {revision} class="quiet small mono" />
            by {line.actor || line.cause || line.origin || "an unknown client"}
            {#if line.clock_ms}
              <span class="dim" title={moment(line.clock_ms)}><Since ms={line.clock_ms} /> ago</span>
            {/if}
          {:else}
            <span class="mono compacted">{revision}</span> <span class="dim">The author and the time are compacted.</span>
          {/if}
          {#if copy}<details><summary>{copy.reason || "Value"}</summary><pre class="pre">{copy.value}</pre></details>{/if}
        </li>
      {:else}
        <li class="dim">The retained history has no changes of this document.</li>
      {/each}
    </ol>
  {/snippet}
</Loaded>

<style>
  li {
    padding: 4px 0;
  }

  .compacted,
  details {
    padding: 0 9px;
  }
</style>
