<script lang="ts">
  import { records } from "../../lib/systemkey";
  import { plural } from "../../lib/format";
  import { place } from "../../state/place.svelte";
  import { read } from "../../state/resource.svelte";
  import Cards from "../../ui/Cards.svelte";
  import Group from "./Group.svelte";

  // Consumer groups are stored in the topics domain.
  const answer = read("consumers.list", undefined, {
    scopes: () => ["group", "batch"].map((kind) => records(place.namespace, "topics", kind)),
  });
  const groups = $derived(answer.value?.groups ?? []);
  const dead = $derived(groups.reduce((sum, group) => sum + group.dead, 0));
</script>

<Cards
  title="Consumer groups"
  of={answer}
  items={groups}
  noun="consumer group"
  about="{plural(groups.length, 'group')}{dead ? `, ${plural(dead, 'dead letter')}` : ''}."
  filter="name or topic"
  wordsOf={({ name, pattern }) => [name, pattern]}
  none="No consumer group shares messages"
  command="coordctl consumer run billing 'orders.>' -- ./bill.sh"
>
  {#snippet card(group)}<Group {group} />{/snippet}
</Cards>
