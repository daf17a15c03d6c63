<!-- An empty state, with the command or line of code that creates an item. -->
<script lang="ts">
  import type { Snippet } from "svelte";

  import { shellWord } from "../lib/format";
  import { DEFAULT_NAMESPACE, place } from "../state/place.svelte";

  interface Props {
    command?: string;
    /** The text before the command. */
    lead?: string;
    children: Snippet;
  }

  let { command = "", lead = "Create one with:", children }: Props = $props();

  /** The commands for items that belong to no namespace. */
  const CLUSTER_WIDE = /^coordctl (api-key|auth|lease|namespace|put|role) /;

  function inNamespace(line: string): string {
    if (place.namespace === DEFAULT_NAMESPACE || CLUSTER_WIDE.test(line)) return line;
    const [program, ...words] = line.split(" ");
    if (program === "coordctl") return [program, "--namespace", shellWord(place.namespace), ...words].join(" ");
    return `${line}  # with Client(namespace=${JSON.stringify(place.namespace)})`;
  }
</script>

<div class="empty">
  <p>{@render children()} {#if command}{lead}{/if}</p>
  {#if command}<code>{inNamespace(command)}</code>{/if}
</div>

<style>
  .empty {
    display: grid;
    gap: 8px;
    justify-items: start;
    padding: 8px 0;
    color: var(--fg-2);
  }

  code {
    max-width: 100%;
    padding: 6px 10px;
    border-radius: 6px;
    background: var(--sunken);
    color: var(--fg);
    overflow-wrap: anywhere;
  }
</style>
