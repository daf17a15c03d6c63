<script lang="ts">
  import type { LatchInfo } from "coordinator-sdk/protocol";

  import { EXAMPLE } from "../../lib/example";
  import { count, plural } from "../../lib/format";
  import { readListing } from "../../state/listing.svelte";
  import Listing from "../../ui/Listing.svelte";
  import type { Column } from "../../ui/table";
  import Latch from "./Latch.svelte";

  const answer = readListing("latches.list");
  const latches = $derived(answer.value?.latches ?? []);

  const COLUMNS: Column<LatchInfo>[] = [
    { title: "State", width: 80, value: ({ opened }) => (opened ? "open" : "closed"), tone: ({ opened }) => (opened ? "ok" : "") },
    {
      title: "Arrived",
      kind: "number",
      width: 110,
      value: ({ arrived }) => arrived,
      text: (latch) => `${count(latch.arrived)} of ${count(latch.count)}`,
    },
  ];
</script>

<Listing
  domain="latches"
  of={answer}
  items={latches}
  columns={COLUMNS}
  noun="latch"
  about="{plural(latches.length, 'latch')}."
  none="There are no latches"
  command="coordctl latch arrive {EXAMPLE} 3 cache-1"
>
  {#snippet detail(latch)}<Latch {latch} />{/snippet}
</Listing>
