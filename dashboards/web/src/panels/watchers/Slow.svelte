<!-- This member's slowest requests, and their callers. -->
<script lang="ts">
  import { day, millis, span } from "../../lib/format";
  import { cluster } from "../../state/cluster.svelte";
  import { read } from "../../state/resource.svelte";
  import Empty from "../../ui/Empty.svelte";
  import Loaded from "../../ui/Loaded.svelte";
  import Since from "../../ui/Since.svelte";

  const answer = read("cluster.slow", undefined, { everyMs: 5_000 });
</script>

<Loaded of={answer}>
  {#snippet children({ requests, since_ms })}
    {#if requests.length}
      <table class="narrow" data-fact="slow">
        <thead>
          <tr><th class="number">Took</th><th>Request</th><th>Who</th><th>When</th></tr>
        </thead>
        <tbody>
          {#each requests as request, at (at)}
            {@const ms = request.took_us / 1_000}
            <tr>
              <td data-label="Took" class="number"><span>{ms < 10_000 ? millis(ms) : span(ms)}</span></td>
              <td data-label="Request">
                <span>{request.operation} <span class="name">{request.about}</span></span>
              </td>
              <td data-label="Who" class="name">
                <span>{request.user} <span class="dim">{request.peer}</span></span>
              </td>
              <td data-label="When">{day(request.at_ms)}</td>
            </tr>
          {/each}
        </tbody>
      </table>
      <p class="small dim">Measured for <Since ms={since_ms} /> at member {cluster.hello?.member_name}.</p>
    {:else}
      <Empty>No request took 50 ms or longer; measured for <Since ms={since_ms} />.</Empty>
    {/if}
  {/snippet}
</Loaded>

<style>
  .number {
    padding-right: 16px;
  }
</style>
