<!-- The page of locks, semaphores or elections: all that are held, or the one named in the URL. -->
<script lang="ts" generics="Info, H extends Holder">
  import type { ComponentProps } from "svelte";

  import type { Holder } from "../lib/grants";
  import { place } from "../state/place.svelte";
  import GrantList from "./GrantList.svelte";
  import GrantPage from "./GrantPage.svelte";

  let props: ComponentProps<typeof GrantList<Info, H>> = $props();
</script>

{#if place.name}
  {#key place.name}<GrantPage {...props} name={place.name} />{/key}
{:else}
  <GrantList {...props} />
{/if}
