<!-- Changes a consumer group's settings, which apply to its consumers immediately. -->
<script lang="ts">
  import type { ConsumerGroupInfo } from "coordinator-sdk/protocol";

  import type { Confirmed } from "../../lib/destructive";
  import { requireEffect } from "../../state/change.svelte";
  import Confirm from "../../ui/Confirm.svelte";
  import Field from "../../ui/Field.svelte";
  import { requireSame } from "./identity";

  let { group, close }: { group: ConsumerGroupInfo; close: () => void } = $props();

  // svelte-ignore state_referenced_locally -- the form starts with the current values
  const now = group;
  let seconds = $state(now.ack_within_ms / 1_000);
  let tries = $state(now.tries);
  let hold = $state(now.hold);
  const isWell = $derived(seconds >= 1 && Number.isInteger(tries) && tries >= 1);

  async function act(client: Confirmed): Promise<string> {
    const settings = { ack_within_ms: Math.round(seconds * 1_000), tries, hold };
    // Sending a setting makes it an explicit choice, and could undo a change since the dialog opened.
    const edited = Object.entries(settings).filter(([name, value]) => value !== now[name as keyof typeof settings]);
    requireEffect(edited.length, "no setting was edited");
    await requireSame(now);
    const { changed } = await client.call("consumers.set", { namespace: now.namespace, name: now.name, ...Object.fromEntries(edited) });
    requireEffect(changed, `${now.name} already has these settings`);
    return `The settings of ${now.name} were saved.`;
  }
</script>

<Confirm title="Settings for {group.name}" verb="Save settings" isDanger={false} invalid={!isWell && "Enter at least 1 second and 1 attempt."} {act} {close}>
  <Field type="number" min="1" step="any" bind:value={seconds}>
    Seconds to wait for an acknowledgment before redelivering
  </Field>
  <Field type="number" min="1" bind:value={tries}>Maximum attempts per message</Field>
  <label><input type="checkbox" bind:checked={hold} /> Retain messages until this group has processed them</label>
</Confirm>
