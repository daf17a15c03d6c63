<!-- The number of items of each kind, linked to its page. -->
<script lang="ts">
  import { rangeBelow, type KeyRange } from "../../lib/bytes";
  import { records } from "../../lib/systemkey";
  import { count, size } from "../../lib/format";
  import { cluster } from "../../state/cluster.svelte";
  import { panels } from "../../state/panels";
  import { href, place } from "../../state/place.svelte";
  import { resource } from "../../state/resource.svelte";
  import { session } from "../../state/session.svelte";

  const countable = panels.flatMap(({ name, counts }) => [counts ?? []].flat().map((counted) => ({ name, ...counted })));
  /** The counts are read from system keys. */
  const counted = $derived(session.may("cluster:admin") ? countable : []);

  const counts = resource({
    key: () => counted.length,
    ask: async (revision) => {
      const ask = (range: KeyRange) =>
        cluster.client
          .call("kv.range", { ...range, revision, count_only: true, serializable: true })
          .then((answer) => answer.count);
      const [keys, ...numbers] = await Promise.all([
        revision ? ask(rangeBelow(new Uint8Array())) : 0, // the current count comes with every sample
        ...counted.map(({ name, domain, kind }) => ask(records(place.namespace, domain ?? name, kind))),
      ]);
      return { keys, numbers };
    },
    everyMs: 3_000,
  });
  const own = $derived(cluster.own);
  const keys = $derived(place.isPast ? counts.value?.keys : own?.live_keys);
</script>

{#snippet total(panel: string, title: string, number: number | undefined)}
  <div>
    <dt class="small"><a href={href(panel)}>{title}</a></dt>
    <dd class="mono" data-fact={panel}>{number === undefined ? "…" : count(number)}</dd>
  </div>
{/snippet}

<dl>
  {@render total("keys", "Keys", keys)}
  {#each counted as { name, title }, at (title)}{@render total(name, title, counts.value?.numbers[at])}{/each}
  {#if own && !place.isPast}
    {@render total("sessions", "Sessions and leases", own.leases)}
    {@render total("watchers", "Open watches", own.watches)}
    <div>
      <dt class="small">Data size</dt>
      <dd>
        <span class="mono">{size(own.bytes_used)}</span>
        <span class="small dim whole">of {size(own.bytes_quota)}</span>
        <span class="meter" aria-hidden="true">
          <i style:width="{Math.min(100, (own.bytes_used / own.bytes_quota) * 100)}%"></i>
        </span>
      </dd>
    </div>
  {/if}
</dl>

<style>
  dl {
    display: grid;
    grid-template-columns: repeat(auto-fill, minmax(130px, 1fr));
    gap: 12px 16px;
  }

  dd {
    font-size: 16px;
  }

  .whole {
    white-space: nowrap;
  }

  .meter {
    margin-top: 4px;
  }

  .meter i {
    min-width: 2px;
  }
</style>
