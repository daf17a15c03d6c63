<!-- A job's result, which lists omit. -->
<script lang="ts">
  import { bytesOf, shown } from "../../lib/bytes";
  import { read } from "../../state/resource.svelte";
  import Loaded from "../../ui/Loaded.svelte";

  let { name }: { name: string } = $props();

  const job = read("jobs.get", () => ({ name }));
</script>

<Loaded of={job}>
  {#snippet children({ last })}
    {#if last}<pre class="pre">{shown(bytesOf(last, "outcome"))}</pre>{/if}
  {/snippet}
</Loaded>
