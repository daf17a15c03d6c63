<!-- The table of a resource, or a message if it has no rows. -->
<script lang="ts" generics="A, T">
  import type { ComponentProps } from "svelte";

  import type { Resource } from "../state/resource.svelte";
  import Empty from "./Empty.svelte";
  import Loaded from "./Loaded.svelte";
  import Table from "./Table.svelte";

  type Props = ComponentProps<typeof Table<T>> & {
    of: Resource<A>;
    /** The number of items before filtering. */
    total?: number;
    /** The text for an empty list, and the command that creates an item. */
    none: string;
    command?: string;
  };

  let { of, total = 0, none, command = "", ...table }: Props = $props();
</script>

<Loaded {of}>
  {#if table.items.length}
    <Table {...table} />
  {:else if total}
    <Empty>No {table.noun} matches the filter.</Empty>
  {:else}
    <Empty {command}>{none}</Empty>
  {/if}
</Loaded>
