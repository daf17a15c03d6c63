<!-- Subscribers and their lag; each member knows only its own. -->
<script lang="ts">
  import { count } from "../lib/format";
  import { cluster } from "../state/cluster.svelte";
  import { href } from "../state/place.svelte";
  import { read } from "../state/resource.svelte";
  import Empty from "./Empty.svelte";
  import Loaded from "./Loaded.svelte";

  let { topic = "" }: { topic?: string } = $props();

  const SHOWN = 100;
  const POSITIONS = 4;
  const LAG = 1_000;
  const answer = read("topics.subscribers", () => ({ topic }), { everyMs: 2_000 });
</script>

<Loaded of={answer}>
  {#snippet children({ subscriptions })}
    {@const sorted = subscriptions.toSorted((a, b) => b.lag - a.lag)}
    {#if sorted.length}
      <table class="narrow">
        <thead>
          <tr><th>Pattern</th><th>Who</th><th>Positions</th><th class="number">Messages behind</th></tr>
        </thead>
        <tbody>
          {#each sorted.slice(0, SHOWN) as subscription, at (at)}
            <tr>
              <td data-label="Pattern" class="name">
                {subscription.pattern}
                {#each Object.entries(subscription.headers) as [name, value] (name)}
                  <span class="small dim">{name}={value}</span>
                {/each}
              </td>
              <td data-label="Who">{subscription.name || subscription.peer}</td>
              <td data-label="Positions" class="small mono">
                <span>
                  {#each Object.entries(subscription.positions).slice(0, POSITIONS) as [name, position] (name)}
                    <a
                      title="Show the message that it has not got yet"
                      href={href("topics", [name], new URLSearchParams({ from: String(position + 1) }))}
                      >{name}: {count(position)}</a
                    >{" "}
                  {/each}
                  {#if Object.keys(subscription.positions).length > POSITIONS}
                    and {count(Object.keys(subscription.positions).length - POSITIONS)} more
                  {/if}
                </span>
              </td>
              <td data-label="Behind" class="number">
                <span class:warn={subscription.lag > LAG}>
                  {#if subscription.lag > LAG}<span aria-hidden="true">▲</span>{/if}
                  {count(subscription.lag)}
                </span>
              </td>
            </tr>
          {/each}
        </tbody>
      </table>
      {#if sorted.length > SHOWN}<p class="small dim">and {count(sorted.length - SHOWN)} more</p>{/if}
    {:else}
      <Empty>Nobody is subscribed at member {cluster.hello?.member_name}.</Empty>
    {/if}
  {/snippet}
</Loaded>
