<!-- Deletes the history before a revision. -->
<script lang="ts">
  import { cluster } from "../../state/cluster.svelte";
  import Confirm from "../../ui/Confirm.svelte";
  import Field from "../../ui/Field.svelte";

  let { close }: { close: () => void } = $props();

  let revision = $state<number>(null!);
  const min = $derived(cluster.oldest + 1);
  const isWell = $derived(Number.isSafeInteger(revision) && revision >= min && revision <= cluster.revision);
  const wanted = $derived(
    min > cluster.revision ? "The whole history is already compacted." : `Enter a revision from ${min} to ${cluster.revision}.`,
  );
</script>

<Confirm
  title="Compact the revision history?"
  verb="Compact"
  name="compact"
  invalid={!isWell && wanted}
  act={(client) => client.call("kv.compact", { revision }).then(() => `The history before revision ${revision} was compacted.`)}
  {close}
>
  <p>
    Current data will not be affected. After compaction, you will not be able to read, compare or restore
    revisions older than the one that you enter below. Watches that have not reached that revision will have
    to restart. Compaction cannot be undone.
  </p>
  <Field type="number" class="mono" bind:value={revision}>Oldest revision to keep</Field>
</Confirm>
