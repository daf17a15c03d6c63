<!-- Writes a new version of a document, if nobody else has written one since it was read. -->
<script lang="ts">
  import { documentsOf, problemOf, rangeOf, type ConfigDocument } from "../../lib/config";
  import type { Confirmed } from "../../lib/destructive";
  import { compact } from "../../lib/json";
  import { putDocument } from "../../lib/put-config";
  import { requireEffect } from "../../state/change.svelte";
  import Confirm from "../../ui/Confirm.svelte";
  import Conflict from "../../ui/Conflict.svelte";
  import Field from "../../ui/Field.svelte";

  let { base: opened, close }: { base: ConfigDocument; close: () => void } = $props();

  /** The version that saving replaces; after a conflict, it is the other client's. */
  // svelte-ignore state_referenced_locally
  let base = $state.raw<ConfigDocument | undefined>(opened);
  let isAccepted = $state(true);
  // svelte-ignore state_referenced_locally -- the form starts with the current value
  let typed = $state(opened.value);
  let reason = $state("");

  async function act(client: Confirmed): Promise<string> {
    if (problemOf(typed)) throw new Error(problemOf(typed));
    const value = compact(typed);
    const { key } = opened;
    requireEffect(!base || base.problem || value !== compact(base.value), "the document was not edited");
    try {
      return await putDocument(client, { key, value, reason: reason.trim() }, (latest) => latest?.revision === base?.revision);
    } catch (error) {
      const current = await client.call("kv.range", rangeOf(key)).then(({ kvs }) => documentsOf(kvs)[0], () => base);
      if (current?.revision !== base?.revision) [base, isAccepted] = [current, false];
      throw error;
    }
  }
</script>

<Confirm title="Edit {opened.name}" verb="Save" isDanger={false} isBlocked={!isAccepted} {act} {close}>
  <p class="small dim">
    All instances will get this version.
    {#if base}It will be saved only if the document is still at revision {base.revision}.{/if}
  </p>
  {#if base?.trial}<p class="small warn">Saving ends the trial on {base.triedBy}.</p>{/if}
  <Field rows={12} bind:value={typed}>Value (a JSON object)</Field>
  <Field maxlength={200} bind:value={reason}>Reason (optional, shown in the history)</Field>
  {#if base !== opened}<Conflict theirs={base?.value} bind:isAccepted />{/if}
</Confirm>
