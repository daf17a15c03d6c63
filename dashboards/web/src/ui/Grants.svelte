<!-- The page of locks, semaphores or elections: all that are held, or the one named in the URL. -->
<script lang="ts" generics="Info extends { name: string }, H extends Holder">
  import type { ComponentProps } from "svelte";

  import type { Holder } from "../lib/grants";
  import { place } from "../state/place.svelte";
  import GrantList from "./GrantList.svelte";
  import GrantPage from "./GrantPage.svelte";
  import type { Column } from "./table";

  type Props = Omit<ComponentProps<typeof GrantPage<Info, H>>, "name"> & { columns: Column<Info>[]; recent?: Info[] };

  let { kind, columns, recent = [], details, loss }: Props = $props();
</script>

{#if place.name}
  {#key place.name}<GrantPage {kind} {details} {loss} name={place.name} />{/key}
{:else}
  <GrantList {kind} {columns} {recent} />
{/if}
