<!-- The size of the retained history, and manual compaction. -->
<script lang="ts">
  import { count, size } from "../../lib/format";
  import { cluster } from "../../state/cluster.svelte";
  import { session } from "../../state/session.svelte";
  import Card from "../../ui/Card.svelte";
  import Confirm from "../../ui/Confirm.svelte";
  import Field from "../../ui/Field.svelte";

  let isAsking = $state(false);
  let wanted = $state(0);
  const own = $derived(cluster.own);
  const may = $derived(session.canChange && session.may("cluster:admin"));
  const isWell = $derived(
    Number.isSafeInteger(wanted) && wanted > (own?.compact_revision ?? 0) && wanted <= cluster.revision,
  );

  function open(): void {
    wanted = cluster.revision;
    isAsking = true;
  }
</script>

<Card title="Revision history">
  {#if own}
    <div class="stack">
      <p>
        The cluster retains revisions <strong class="mono" data-fact="compacted">{count(Math.max(1, own.compact_revision))}</strong>
        to <strong class="mono">{count(cluster.revision)}</strong> and uses {size(own.bytes_used)} of its
        {size(own.bytes_quota)} storage quota.
      </p>
      {#if may}<div><button type="button" onclick={open}>Compact…</button></div>{/if}
    </div>
  {/if}
</Card>
{#if isAsking}
  <Confirm
    title="Compact the revision history?"
    verb="Compact"
    name="compact"
    isReady={isWell}
    act={(client) => client.call("kv.compact", { revision: wanted })}
    close={() => (isAsking = false)}
  >
    <p>
      Current data will not be affected. After compaction, you will not be able to read, compare or restore
      revisions older than the one that you enter below. Watches that have not reached that revision will have
      to restart. Compaction cannot be undone.
    </p>
    <Field type="number" class="mono" min={(own?.compact_revision ?? 0) + 1} max={cluster.revision} bind:value={wanted}>
      Oldest revision to keep
    </Field>
  </Confirm>
{/if}
