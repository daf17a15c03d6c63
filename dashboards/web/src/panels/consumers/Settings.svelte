<!-- Changes a consumer group's settings, which apply to its consumers immediately. -->
<script lang="ts">
  import type { ConsumerGroupInfo } from "coordinator-sdk/protocol";

  import type { Confirmed } from "../../lib/destructive";
  import { place } from "../../state/place.svelte";
  import Confirm from "../../ui/Confirm.svelte";
  import Field from "../../ui/Field.svelte";

  let { group, close }: { group: ConsumerGroupInfo; close: () => void } = $props();

  // svelte-ignore state_referenced_locally -- the form starts with the current values
  const now = group;
  let seconds = $state(now.ack_within_ms / 1_000);
  let tries = $state(now.tries);
  let hold = $state(now.hold);
  const isWell = $derived([seconds, tries].every((least) => Number.isFinite(least) && least >= 1));

  function act(client: Confirmed): Promise<unknown> {
    return client.call("consumers.set", {
      ...{ namespace: place.namespace, name: group.name },
      ...{ ack_within_ms: Math.round(seconds * 1_000), tries: Math.round(tries) },
      // Send `hold` only if it changed: setting it needs an extra permission.
      ...(hold === now.hold ? {} : { hold }),
    });
  }
</script>

<Confirm title="Settings for {group.name}" verb="Save settings" isDanger={false} isReady={isWell} {act} {close}>
  <Field type="number" min="1" step="any" bind:value={seconds}>
    Seconds to wait for an acknowledgment before redelivering
  </Field>
  <Field type="number" min="1" bind:value={tries}>Maximum attempts per message</Field>
  <label><input type="checkbox" bind:checked={hold} /> Retain messages until this group has processed them</label>
</Confirm>
