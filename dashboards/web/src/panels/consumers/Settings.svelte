<!-- Changes a consumer group's settings, which apply to its consumers immediately. -->
<script lang="ts">
  import type { ConsumerGroupInfo } from "coordinator-sdk/protocol";

  import type { Confirmed } from "../../lib/destructive";
  import { requireEffect } from "../../state/change.svelte";
  import { read } from "../../state/resource.svelte";
  import Confirm from "../../ui/Confirm.svelte";
  import Excess from "../../ui/Excess.svelte";
  import Field from "../../ui/Field.svelte";
  import { POLL_MS } from "./backlog";

  let { group, close }: { group: ConsumerGroupInfo; close: () => void } = $props();

  // svelte-ignore state_referenced_locally -- the form starts with the current values
  const now = group;
  let seconds = $state(now.ack_within_ms / 1_000);
  let tries = $state(now.tries);
  let hold = $state(now.hold);
  const isWell = $derived(seconds >= 1 && seconds <= 86_400 && Number.isInteger(tries) && tries >= 1 && tries <= 1_000);
  const releases = $derived(now.hold && !hold);
  const target = { namespace: now.namespace, name: now.name };
  const excess = read("consumers.excess", () => target, { everyMs: POLL_MS, isWanted: () => releases });

  async function act(client: Confirmed): Promise<string> {
    const settings = { ack_within_ms: Math.round(seconds * 1_000), tries, hold };
    // Sending a setting makes it an explicit choice.
    const edited = Object.entries(settings).filter(([name, value]) => value !== now[name as keyof typeof settings]);
    requireEffect(edited.length, "no setting was edited");
    const if_settings = { created_ms: now.created_ms, ack_within_ms: now.ack_within_ms, tries: now.tries, hold: now.hold };
    const { changed } = await client.call("consumers.set", { ...target, if_settings, ...Object.fromEntries(edited) });
    requireEffect(changed, `${now.name} already has these settings`);
    return `The settings of ${now.name} were saved.`;
  }
</script>

<Confirm
  title="Settings for {group.name}"
  verb="Save settings"
  isDanger={releases}
  invalid={!isWell && "Enter 1 to 86,400 seconds, and 1 to 1,000 attempts."}
  isBlocked={releases && excess.isLoading}
  {act}
  {close}
>
  <Field type="number" min="1" step="any" bind:value={seconds}>
    Seconds to wait for an acknowledgment before redelivering
  </Field>
  <Field type="number" min="1" bind:value={tries}>Maximum attempts per message</Field>
  <label><input type="checkbox" bind:checked={hold} /> Retain messages until this group has processed them</label>
  {#if releases}
    <p class="warn">Whenever a topic or a quota is full, or messages expire, the group will miss those that it has not processed.</p>
    <Excess of={excess} />
  {/if}
</Confirm>
