<!-- A form field below its label. -->
<script lang="ts">
  import type { Snippet } from "svelte";
  import type { HTMLInputAttributes } from "svelte/elements";

  /** With `rows`, the field is a text area. */
  type Props = Omit<HTMLInputAttributes, "value"> & { value: string | number; rows?: number; children: Snippet };

  let { value = $bindable(), rows, children, ...attributes }: Props = $props();
  const uid = $props.id();
</script>

<label for={uid}>{@render children()}</label>
{#if rows}<textarea id={uid} class="mono" {rows} spellcheck="false" bind:value></textarea>
{:else}<input id={uid} autocomplete="off" spellcheck="false" {...attributes} bind:value />{/if}
