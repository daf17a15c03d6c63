<!-- The size of the retained history, and manual compaction. -->
<script lang="ts">
  import { size } from "../../lib/format";
  import { cluster } from "../../state/cluster.svelte";
  import { dialog } from "../../state/dialog.svelte";
  import { session } from "../../state/session.svelte";
  import Card from "../../ui/Card.svelte";
  import Compact from "./Compact.svelte";

  const own = $derived(cluster.own);
  const may = $derived(session.mayChange("cluster:admin"));
</script>

<Card title="Revision history">
  {#if own}
    <div class="stack">
      <p>
        The cluster retains revisions <strong class="mono" data-fact="compacted">{cluster.oldest}</strong>
        to <strong class="mono">{cluster.revision}</strong> and uses {size(own.bytes_used)} of its
        {size(own.bytes_quota)} storage quota.
      </p>
      {#if may}<div><button type="button" onclick={() => dialog.open(Compact, {})}>Compact…</button></div>{/if}
    </div>
  {/if}
</Card>
