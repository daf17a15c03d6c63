<!-- Writes a new version of a document, if nobody else has written one since it was read. -->
<script lang="ts">
  import { problemOf, type ConfigDocument } from "../../lib/config";
  import type { Confirmed } from "../../lib/destructive";
  import { compact } from "../../lib/json";
  import { putDocument } from "../../lib/put-config";
  import { requireEffect } from "../../state/change.svelte";
  import Confirm from "../../ui/Confirm.svelte";
  import Field from "../../ui/Field.svelte";

  let { base, close }: { base: ConfigDocument; close: () => void } = $props();

  // svelte-ignore state_referenced_locally -- the form starts with the current value
  let typed = $state(base.value);
  let reason = $state("");

  function act(client: Confirmed): Promise<string> {
    if (problemOf(typed)) throw new Error(problemOf(typed));
    const value = compact(typed);
    requireEffect(value !== compact(base.value), "the document was not edited");
    return putDocument(client, { key: base.key, value, reason: reason.trim() }, (latest) => latest?.revision === base.revision);
  }
</script>

<Confirm title="Edit {base.name}" verb="Save" isDanger={false} {act} {close}>
  <p class="small dim">
    All instances will get this version. It will be saved only if the document is still at revision {base.revision}.
  </p>
  {#if base.trial}<p class="small warn">Saving ends the trial on {base.triedBy}.</p>{/if}
  <Field rows={12} bind:value={typed}>Value (a JSON object)</Field>
  <Field maxlength={200} bind:value={reason}>Reason (optional, shown in the history)</Field>
</Confirm>
