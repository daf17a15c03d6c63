<!-- Writes a value, if nobody else has written one since it was read. -->
<script lang="ts">
  import type { KeyValue } from "coordinator-sdk/protocol";

  import { base64Of, bytesOf, encoded, fromBase64, hex, shown, textOf, toBase64, utf8, type Bytes } from "../../lib/bytes";
  import type { Confirmed } from "../../lib/destructive";
  import { requireEffect } from "../../state/change.svelte";
  import Confirm from "../../ui/Confirm.svelte";
  import Conflict from "../../ui/Conflict.svelte";
  import Field from "../../ui/Field.svelte";
  import { write } from "./write";

  interface Props {
    key: Bytes;
    name: string;
    /** The current value; null if the key does not exist. */
    base: KeyValue | null;
    /** An earlier value to start from. */
    restored: Bytes | null;
    close: () => void;
  }

  let { key, name, base: opened, restored, close }: Props = $props();

  /** The value that saving replaces; after a conflict, it is the other client's. */
  // svelte-ignore state_referenced_locally
  let base = $state.raw(opened);
  let isAccepted = $state(true);

  // svelte-ignore state_referenced_locally
  const begin = restored === null ? bytesOf(base, "value") : fromBase64(restored);
  const isText = textOf(begin) !== null;
  let typed = $state(textOf(begin) ?? hex(begin));
  // A browser's text area converts every line ending to LF.
  const lineEndings = new Set(textOf(begin)?.match(/\r\n?|\n/g));
  const lineEnding = lineEndings.size === 1 ? [...lineEndings][0]! : "\n";
  const isWell = $derived(isText || /^([0-9a-f]{2})*$/i.test(typed));

  function bytes(): Uint8Array {
    if (isText) return utf8(typed === textOf(begin) ? typed : typed.replaceAll("\n", lineEnding));
    return Uint8Array.from(typed.match(/../g) ?? [], (digits) => Number.parseInt(digits, 16));
  }

  async function act(client: Confirmed): Promise<string> {
    const value = toBase64(bytes());
    requireEffect(!base || value !== base64Of(base, "value"), "the value was not edited");
    try {
      return await write(client, key, value, base);
    } catch (error) {
      const current = await client.call("kv.range", encoded({ key })).then(({ kvs }) => kvs[0] ?? null, () => base);
      if (current?.mod_revision !== base?.mod_revision) [base, isAccepted] = [current, false];
      throw error;
    }
  }
</script>

<Confirm
  title="{restored ? 'Restore' : 'Edit'} {name}"
  verb="Save"
  isDanger={false}
  invalid={!isWell && "Enter pairs of hexadecimal digits."}
  isBlocked={!isAccepted}
  {act}
  {close}
>
  <p class="small dim">
    {#if base}
      The value will be saved only if the key is still at revision {base.mod_revision}. The key's lease will not change.
    {:else}
      The value will be saved only if the key still does not exist.
    {/if}
  </p>
  {#if lineEndings.size > 1}
    <p class="small warn" data-fact="line-endings">This value has mixed line endings. Editing it converts all of them to LF.</p>
  {/if}
  <Field rows={10} bind:value={typed}>{isText ? "Value" : "Value (hexadecimal)"}</Field>
  {#if base !== opened || !isAccepted}<Conflict theirs={base ? shown(bytesOf(base, "value")) : undefined} bind:isAccepted />{/if}
</Confirm>
