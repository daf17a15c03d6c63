<script lang="ts">
  import { plural } from "../../lib/format";
  import { read } from "../../state/resource.svelte";
  import Cards from "../../ui/Cards.svelte";
  import Latch from "./Latch.svelte";

  const answer = read("latches.list");
  const latches = $derived(answer.value?.latches ?? []);
</script>

<Cards
  title="Latches"
  of={answer}
  items={latches}
  noun="latch"
  about="{plural(latches.length, 'latch')}."
  none="Nobody has arrived at a latch"
  command="coordctl latch arrive warm 3"
>
  {#snippet card(latch)}<Latch {latch} />{/snippet}
</Cards>
