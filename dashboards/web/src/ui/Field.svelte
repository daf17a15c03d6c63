<!-- A form field below its label. -->
<script lang="ts">
  import type { Snippet } from "svelte";
  import type { HTMLInputAttributes } from "svelte/elements";

  type Props = Omit<HTMLInputAttributes, "value"> & { value: string | number; children: Snippet };

  let { value = $bindable(), children, ...attributes }: Props = $props();
  const uid = $props.id();
</script>

<label for={uid}>{@render children()}</label>
<input id={uid} autocomplete="off" spellcheck="false" {...attributes} bind:value />
