<!-- The rows of a resource, or a message if there are none. -->
<script lang="ts" generics="A, T">
  import type { ComponentProps } from "svelte";

  import type { Resource } from "../state/resource.svelte";
  import Empty from "./Empty.svelte";
  import Loaded from "./Loaded.svelte";
  import Rows from "./Rows.svelte";

  type Props = ComponentProps<typeof Rows<T>> & {
    of: Resource<A>;
    /** The number of items before filtering. */
    total: number;
    noun: string;
    /** The text for an empty list, and the command that creates an item. */
    none: string;
    command?: string;
  };

  let { of, total, noun, none, command = "", ...rows }: Props = $props();
</script>

<Loaded {of}>
  {#snippet children()}
    {#if rows.items.length}
      <Rows {...rows} />
    {:else if total}
      <Empty>No {noun} fits the filter.</Empty>
    {:else}
      <Empty {command}>{none}</Empty>
    {/if}
  {/snippet}
</Loaded>
