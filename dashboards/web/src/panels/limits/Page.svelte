<script lang="ts">
  import { count, plural, span } from "../../lib/format";
  import { read } from "../../state/resource.svelte";
  import Cards from "../../ui/Cards.svelte";
  import Disclosure from "../../ui/Disclosure.svelte";
  import NamedCard from "../../ui/NamedCard.svelte";
  import Clients from "./Clients.svelte";

  const answer = read("limits.list");
  const limits = $derived(answer.value?.limits ?? []);
</script>

<Cards
  title="Rate limits"
  of={answer}
  items={limits}
  noun="rate limit"
  about="{plural(limits.length, 'rate limit')} in use."
  none="No rate limit is in use"
  command="coordctl limit set openai-tokens 90000 --per 60s"
>
  {#snippet card({ name, rate, per_ms, burst, free, waiting })}
    <NamedCard domain="limits" {name}>
      {#snippet facts()}
        <strong class="small">{plural(rate, "unit")} in {span(per_ms)}</strong>
      {/snippet}
      <p>{count(free)} of {count(burst)} were free at the last count, {plural(waiting, "client")} waiting</p>
      <Disclosure title="Clients"><Clients {name} /></Disclosure>
    </NamedCard>
  {/snippet}
</Cards>
