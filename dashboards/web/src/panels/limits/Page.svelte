<script lang="ts">
  import type { LimitInfo } from "coordinator-sdk/protocol";

  import { EXAMPLE } from "../../lib/example";
  import { count, plural, span } from "../../lib/format";
  import { readListing } from "../../state/listing.svelte";
  import Card from "../../ui/Card.svelte";
  import Changes from "../../ui/Changes.svelte";
  import Detail from "../../ui/Detail.svelte";
  import Listing from "../../ui/Listing.svelte";
  import type { Column } from "../../ui/table";
  import Clients from "./Clients.svelte";

  const answer = readListing("limits.list");
  const limits = $derived(answer.value?.limits ?? []);

  const COLUMNS: Column<LimitInfo>[] = [
    { title: "Rate", kind: "number", width: 180, value: ({ rate, per_ms }) => rate / per_ms, text: rateOf },
    { title: "Waiting", kind: "number", width: 90, value: ({ waiting }) => waiting, isOptional: true },
    { title: "Available", kind: "number", width: 110, value: ({ free }) => free, isOptional: true },
    { title: "Burst", kind: "number", width: 110, value: ({ burst }) => burst, isOptional: true },
  ];

  function rateOf({ rate, per_ms }: LimitInfo): string {
    return `${plural(rate, "unit")} per ${per_ms < 1_000 ? `${per_ms} ms` : span(per_ms)}`;
  }
</script>

<Listing
  domain="limits"
  of={answer}
  items={limits}
  columns={COLUMNS}
  noun="rate limit"
  about="{plural(limits.length, 'rate limit')} in use."
  none="No rate limits are in use"
  command="coordctl limit set {EXAMPLE} 90000 --per 60s"
>
  {#snippet detail(limit)}
    {@const { name, free, burst, waiting } = limit}
    <Detail domain="limits" {name}>
      {#snippet summary()}
        {rateOf(limit)}, {plural(waiting, "client")} waiting. Available at the last refill: {count(free)} of
        {plural(burst, "unit")}.
      {/snippet}
      <Card title="Clients"><Clients {name} /></Card>
      <Card title="Change history"><Changes domain="limits" {name} follows={[rateOf(limit), burst]} /></Card>
    </Detail>
  {/snippet}
</Listing>
