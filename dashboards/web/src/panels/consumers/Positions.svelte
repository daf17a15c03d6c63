<!-- A group's backlog by topic; loaded when opened. -->
<script lang="ts">
  import { count } from "../../lib/format";
  import { href } from "../../state/place.svelte";
  import { read } from "../../state/resource.svelte";
  import Loaded from "../../ui/Loaded.svelte";

  let { name, isSelecting }: { name: string; isSelecting: boolean } = $props();

  const answer = read("consumers.positions", () => ({ name }), { everyMs: 5_000 });
</script>

<Loaded of={answer}>
  {#snippet children({ positions })}
    <ul>
      {#each positions.toSorted((a, b) => b.behind - a.behind) as { topic, behind } (topic)}
        <li class="row between">
          <a class="name" href={href("topics", [topic])}>{topic}</a>
          <span class="small" class:dim={!behind}>
            {behind ? `${isSelecting ? "up to " : ""}${count(behind)} to come` : "has all"}
          </span>
        </li>
      {:else}
        <li class="small dim">No topic fits yet.</li>
      {/each}
    </ul>
  {/snippet}
</Loaded>

<style>
  li {
    padding: 2px 0;
  }
</style>
