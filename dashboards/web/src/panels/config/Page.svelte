<!-- The configuration documents, and their trial versions. -->
<script lang="ts">
  import { partsOf } from "../../lib/keynames";
  import { count, plural } from "../../lib/format";
  import { href, place } from "../../state/place.svelte";
  import { resource } from "../../state/resource.svelte";
  import Card from "../../ui/Card.svelte";
  import Cards from "../../ui/Cards.svelte";
  import Disclosure from "../../ui/Disclosure.svelte";
  import Authors from "./Authors.svelte";
  import { documentsOf, keysOf } from "./documents";
  import { readAll } from "./read";

  const answer = resource({
    ask: (revision) => readAll(keysOf(place.namespace), revision),
    scopes: () => [{ ...keysOf(place.namespace), space: 0 as const }],
  });
  const documents = $derived(documentsOf(place.namespace, answer.value?.kvs ?? []));
  const trials = $derived(documents.filter(({ trial }) => trial).length);
</script>

<Cards
  title="Configuration"
  of={answer}
  items={documents}
  noun="document"
  about="{plural(documents.length, 'document')}{trials ? `, ${count(trials)} on trial` : ''}."
  none="There is no document"
  command={"coordctl config put checkout '{\"max_items\": 50}'"}
>
  {#snippet card({ name, keys, revision, value, reason, trial, triedBy })}
    <Card>
      <div class="row between">
        <h2 class="name">{name}</h2>
        <a href={href("keys", partsOf(keys[0]))}>Its key<span class="visually-hidden">, that of {name}</span></a>
      </div>
      <!-- svelte-ignore a11y_no_noninteractive_tabindex -- scrollable areas must be focusable -->
      <pre class="pre" tabindex="0" aria-label="{name}, for all">{value}</pre>
      {#if trial}
        <p><strong class="warn">On trial</strong> with {triedBy}</p>
        <!-- svelte-ignore a11y_no_noninteractive_tabindex -- scrollable areas must be focusable -->
        <pre class="pre" tabindex="0" aria-label="{name}, on trial">{trial}</pre>
      {/if}
      <p class="small dim">Revision {count(revision)}{reason && `: ${reason}`}</p>
      <Disclosure title="Who changed it"><Authors {keys} /></Disclosure>
    </Card>
  {/snippet}
</Cards>

<style>
  .pre {
    max-height: 40vh;
    margin: 10px 0;
    overflow: auto;
  }

  h2 {
    min-width: 0;
    font-size: 15px;
  }
</style>
