<!-- The card of a named item, with its past holders or changes in a collapsed section. -->
<script lang="ts">
  import { GRANT_DOMAINS } from "coordinator-sdk/protocol";
  import type { Snippet } from "svelte";

  import { href } from "../state/place.svelte";
  import Card from "./Card.svelte";
  import Changes from "./Changes.svelte";
  import Disclosure from "./Disclosure.svelte";
  import GrantHistory from "./GrantHistory.svelte";

  interface Props {
    domain: string;
    name: string;
    /** Beside the name. */
    facts?: Snippet;
    actions?: Snippet;
    /** The label for its changes. */
    changes?: string;
    /** Whether to include the history; an item's own page shows it beside the card instead. */
    hasHistory?: boolean;
    children: Snippet;
  }

  let { domain, name, facts, actions, changes = "History", hasHistory = true, children }: Props = $props();

  const granted = $derived(GRANT_DOMAINS.find((other) => other === domain));
</script>

<Card>
  <div class="head row between">
    <h2 class="row"><a class="name" href={href(domain, [name])}>{name}</a> {@render facts?.()}</h2>
    {#if actions}<div class="row">{@render actions()}</div>{/if}
  </div>
  {@render children()}
  {#if hasHistory}
    <Disclosure title={changes}>
      {#if granted}<GrantHistory domain={granted} {name} />{:else}<Changes {domain} {name} />{/if}
    </Disclosure>
  {/if}
</Card>

<style>
  .head {
    margin-bottom: 12px;
  }

  h2 {
    min-width: 0;
    font-size: 15px;
  }

  h2 a {
    color: inherit;
    text-decoration-color: var(--line);
    text-underline-offset: 3px;
  }
</style>
