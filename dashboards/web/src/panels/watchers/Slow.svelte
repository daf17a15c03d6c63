<!-- This member's slowest requests, and their callers. -->
<script lang="ts">
  import { millis, span } from "../../lib/format";
  import { read } from "../../state/resource.svelte";
  import { day } from "../../state/times.svelte";
  import Empty from "../../ui/Empty.svelte";
  import Loaded from "../../ui/Loaded.svelte";
  import Since from "../../ui/Since.svelte";
  import Table from "../../ui/Table.svelte";
  import type { Column } from "../../ui/table";

  const answer = read("cluster.slow", undefined, { everyMs: 5_000 });

  const COLUMNS: Column<NonNullable<typeof answer.value>["requests"][number]>[] = [
    { title: "Request", kind: "name", value: ({ operation }) => operation, note: ({ about }) => about },
    { title: "Client", kind: "name", value: ({ peer }) => peer, note: ({ user }) => user },
    { title: "Time", width: 130, value: ({ at_ms }) => at_ms, text: ({ at_ms }) => day(at_ms) },
    {
      title: "Duration",
      kind: "number",
      width: 100,
      value: ({ took_us }) => took_us,
      text: ({ took_us }) => (took_us < 1e7 ? millis : span)(took_us / 1_000),
    },
  ];
</script>

<Loaded of={answer}>
  {#snippet children({ requests, since_ms })}
    {#if requests.length}
      <div data-fact="slow">
        <Table items={requests} columns={COLUMNS} label="Slowest requests" noun="request" />
      </div>
      <p class="small dim">This member has been recording slow requests for <Since ms={since_ms} />.</p>
    {:else}
      <Empty>No request took 50 ms or longer in the last <Since ms={since_ms} />.</Empty>
    {/if}
  {/snippet}
</Loaded>
