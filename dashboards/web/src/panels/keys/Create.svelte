<script lang="ts">
  import { encodeText } from "../../lib/bytes";
  import { place } from "../../state/place.svelte";
  import Confirm from "../../ui/Confirm.svelte";
  import Field from "../../ui/Field.svelte";
  import { write } from "./write";

  let { begin, close }: { begin: string; close: () => void } = $props();

  // svelte-ignore state_referenced_locally -- a suggestion to begin with
  let name = $state(begin);
  let value = $state("");
</script>

<Confirm
  title="New key"
  verb="Create"
  isDanger={false}
  invalid={!name && "Enter a key."}
  act={(client) => write(client, encodeText(name), encodeText(value), null)}
  after={() => place.go("keys", ["key", name], place.filters)}
  {close}
>
  <Field class="mono" bind:value={name}>Key</Field>
  <Field rows={6} bind:value>Value</Field>
  <p class="small dim">The key will be created only if it does not already exist.</p>
</Confirm>
