<!-- The size of the retained history, and manual compaction. -->
<script lang="ts">
  import { count, plural, size } from "../../lib/format";
  import { cluster } from "../../state/cluster.svelte";
  import { place } from "../../state/place.svelte";
  import { session } from "../../state/session.svelte";
  import Card from "../../ui/Card.svelte";
  import Confirm from "../../ui/Confirm.svelte";
  import Field from "../../ui/Field.svelte";


  let isAsking = $state(false);
  let wanted = $state(0);
  const own = $derived(cluster.own);
  const may = $derived(!place.isPast && session.may("cluster:admin"));
  const isWell = $derived(
    Number.isSafeInteger(wanted) && wanted > (own?.compact_revision ?? 0) && wanted <= cluster.revision,
  );

  function open(): void {
    wanted = cluster.revision;
    isAsking = true;
  }
</script>

<Card title="History">
  {#if own}
    <div class="stack">
      <p>
        Kept from revision <strong class="mono" data-fact="compacted">{count(Math.max(1, own.compact_revision))}</strong>
        to <strong class="mono">{count(cluster.revision)}</strong>:
        {plural(cluster.revision - own.compact_revision, "revision")}. Space used:
        {size(own.bytes_used)} of {size(own.bytes_quota)}.
      </p>
      {#if may}<div><button type="button" onclick={open}>Compact…</button></div>{/if}
    </div>
  {/if}
</Card>
{#if isAsking}
  <Confirm
    title="Forget the history below a revision?"
    verb="Compact"
    name="compact"
    isReady={isWell}
    act={() => cluster.client.call("kv.compact", { revision: wanted })}
    close={() => (isAsking = false)}
  >
    <p>
      What is stored now stays. What was there before the revision can no longer be read, compared or
      restored; watches that are further behind must begin anew; this dashboard's slider begins there.
      It cannot be undone.
    </p>
    <Field type="number" class="mono" min={(own?.compact_revision ?? 0) + 1} max={cluster.revision} bind:value={wanted}>
      Keep from revision
    </Field>
  </Confirm>
{/if}
