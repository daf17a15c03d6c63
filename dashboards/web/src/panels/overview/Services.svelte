<!-- The services that need attention first, then the largest. -->
<script lang="ts">
  import { href } from "../../state/place.svelte";
  import { read } from "../../state/resource.svelte";
  import Empty from "../../ui/Empty.svelte";
  import Loaded from "../../ui/Loaded.svelte";
  import Statuses from "../../ui/Statuses.svelte";
  import { trouble } from "../../ui/statuses";

  const SHOWN = 8;

  const services = read("services.list");
</script>

<Loaded of={services}>
  {#snippet children({ services: all })}
    {@const sorted = all.toSorted((a, b) => trouble(b) - trouble(a) || b.instances - a.instances)}
    {#if all.length}
      <ul class="divided">
        {#each sorted.slice(0, SHOWN) as { service, statuses, instances } (service)}
          <li>
            <a class="name" href={href("services", [service])}>{service}</a>
            <Statuses {statuses} total={instances} />
          </li>
        {/each}
      </ul>
      {#if all.length > SHOWN}
        <a class="small" href={href("services")}>{all.length - SHOWN} more</a>
      {/if}
    {:else}
      <Empty command="coordctl service register orders 10.0.0.5:8080">
        No instance is registered in this namespace.
      </Empty>
    {/if}
  {/snippet}
</Loaded>

<style>
  li {
    display: flex;
    flex-wrap: wrap;
    justify-content: space-between;
    gap: 2px 12px;
    padding: 6px 0;
  }
</style>
