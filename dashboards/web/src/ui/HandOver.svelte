<!-- Asks a holder to hand over to the first waiter. -->
<script lang="ts">
  import type { Confirmed } from "../lib/destructive";
  import type { Holder, Waiter } from "../lib/grants";
  import { fullName } from "../lib/holders";
  import { requireEffect } from "../state/change.svelte";
  import { place } from "../state/place.svelte";
  import Confirm from "./Confirm.svelte";
  import Field from "./Field.svelte";

  interface Props {
    domain: "locks" | "elections";
    name: string;
    /** Only this holder is asked. */
    holder: Holder;
    next: Waiter;
    close: () => void;
  }

  let { domain, name, holder, next, close }: Props = $props();

  const WITHIN_MS = 30_000;
  let reason = $state("");

  async function act(client: Confirmed): Promise<string> {
    const target = { namespace: place.namespace, name };
    const grant = await client.call(`${domain}.get`, target);
    const now = "leader" in grant ? grant.leader : grant.holder;
    // The cluster accepts a second request, which replaces the reason and postpones the deadline.
    const isAskedMeanwhile = now?.token === holder.token && now.asked_to_leave !== holder.asked_to_leave;
    requireEffect(!isAskedMeanwhile, `${fullName(holder)} has meanwhile been asked to hand over`);
    await client.call(`${domain}.hand_over`, { ...target, token: holder.token, within_ms: WITHIN_MS, reason: reason.trim() });
    return `${fullName(holder)} was asked to hand over ${name}.`;
  }
</script>

<Confirm title="Hand over {name}?" verb="Request hand-over" isDanger={false} {act} {close}>
  <p>
    <strong class="name">{fullName(holder)}</strong> will be asked to hand over to
    <strong class="name">{fullName(next)}</strong>, or to the first waiter if the queue has changed.
    If the holder does not hand over within {WITHIN_MS / 1000} seconds, the hand-over will be forced.
  </p>
  <Field maxlength={200} bind:value={reason}>Reason (sent to the holder)</Field>
</Confirm>
