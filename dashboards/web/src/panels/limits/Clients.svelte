<!-- Who has units of a rate limit, and who waits for some, in the order of service. -->
<script lang="ts">
  import { plural, process } from "../../lib/format";
  import { read } from "../../state/resource.svelte";
  import Loaded from "../../ui/Loaded.svelte";
  import Since from "../../ui/Since.svelte";

  let { name }: { name: string } = $props();

  const answer = read("limits.get", () => ({ name }));
</script>

<Loaded of={answer}>
  {#snippet children({ holders, queue })}
    <ol>
      {#each [...holders, ...queue] as client (client.ticket)}
        <li>
          <span class="name">{process(client)}</span>
          {"token" in client ? "has" : "waits for"}
          {plural(client.units, "unit")},
          <span class="small dim"><Since ms={client.since_ms} /></span>
        </li>
      {:else}
        <li class="dim">Nobody at this moment</li>
      {/each}
    </ol>
  {/snippet}
</Loaded>
