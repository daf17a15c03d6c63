<!-- An item's audit trail, newest first. -->
<script lang="ts">
  import { count, moment } from "../lib/format";
  import { place } from "../state/place.svelte";
  import { read } from "../state/resource.svelte";
  import Loaded from "./Loaded.svelte";
  import Since from "./Since.svelte";

  interface Props {
    domain: string;
    name: string;
    /** The number of changes to show. */
    limit?: number;
  }

  let { domain, name, limit = 20 }: Props = $props();

  const changes = read(
    "cluster.blame",
    () => ({ domain, name, limit, namespace: domain === "auth" ? "" : place.namespace }),
    { everyMs: 5_000 },
  );
</script>

<Loaded of={changes}>
  {#snippet children({ lines })}
    <ol reversed>
      {#each lines as line, at (at)}
        <li>
          {#if domain === "auth"}
            <span class="mono dim">{count(line.revision)}</span>
          {:else}
            <button
              type="button"
              class="quiet small mono"
              title="View the dashboard at this revision"
              onclick={() => place.travel(line.revision)}>{count(line.revision)}</button
            >
          {/if}
          <span class="small dim" title={moment(line.clock_ms)}><Since ms={line.clock_ms} /> ago</span>
          <span class="small">
            {line.operation || line.kind}
            {#if line.what}<span class="name">{line.what}</span>{/if}
            <span class="dim">by {line.actor || line.cause || line.origin || "an unknown client"}</span>
          </span>
        </li>
      {:else}
        <li class="dim small">No changes are recorded.</li>
      {/each}
    </ol>
  {/snippet}
</Loaded>

<style>
  li {
    display: grid;
    grid-template-columns: minmax(60px, auto) 90px minmax(0, 1fr);
    gap: 10px;
    align-items: baseline;
    padding: 2px 0;
  }

  li button {
    min-height: 22px;
    color: var(--accent);
  }
</style>
