<script lang="ts">
  import { encodeText } from "../../lib/bytes";
  import { EXAMPLE } from "../../lib/example";
  import { plural } from "../../lib/format";
  import { keyOf } from "../../lib/keynames";
  import { cluster } from "../../state/cluster.svelte";
  import { dialog } from "../../state/dialog.svelte";
  import { place } from "../../state/place.svelte";
  import { session } from "../../state/session.svelte";
  import Card from "../../ui/Card.svelte";
  import Empty from "../../ui/Empty.svelte";
  import Filter from "../../ui/Filter.svelte";
  import Head from "../../ui/Head.svelte";
  import Create from "./Create.svelte";
  import Key from "./Key.svelte";
  import Level from "./Level.svelte";
  import Readable from "./Readable.svelte";

  const prefix = $derived(place.filters.get("prefix") ?? "");
  const chosen = $derived(keyOf(place.rest));
</script>

<Head title="Keys">
  {#snippet summary()}
    {#if cluster.own && !place.isPast}{plural(cluster.own.live_keys, "key")} in total.{/if}
    {#if prefix}Showing keys with the prefix <code>{prefix}</code>.{/if}
  {/snippet}
  {#snippet actions()}
    <Filter name="prefix" label="Filter keys by prefix" />
    {#if session.mayWrite()}
      <button type="button" onclick={() => dialog.open(Create, { begin: prefix })}>New key…</button>
    {/if}
  {/snippet}
</Head>

<div class="keys">
  <Card title="Tree">
    {#if session.readable}<Readable rights={session.readable} />{/if}
    {#key prefix}<Level prefix={encodeText(prefix)} {chosen} label="Keys" />{/key}
  </Card>
  {#if chosen}
    {#key chosen}<Key key={chosen} />{/key}
  {:else}
    <Card title="Value">
      <Empty command="coordctl put {EXAMPLE}/limit 100" lead="Create a key with:">
        Select a key to see its value and history.
      </Empty>
    </Card>
  {/if}
</div>

<style>
  .keys {
    display: grid;
    grid-template-columns: minmax(220px, 300px) minmax(0, 1fr);
    gap: 16px;
    align-items: start;
  }

  /* The tree scrolls by itself, so that the selected key's value stays beside it. */
  .keys > :global(:first-child) {
    max-height: max(320px, 100vh - 170px);
    overflow-y: auto;
  }

  @media (max-width: 900px) {
    .keys {
      grid-template-columns: minmax(0, 1fr);
    }
  }
</style>
