<!-- Asks a holder to hand over to the first waiter. -->
<script lang="ts" generics="H extends Holder">
  import type { Confirmed } from "../lib/destructive";
  import type { Holder, Waiter } from "../lib/grants";
  import { fullName } from "../lib/holders";
  import { place } from "../state/place.svelte";
  import Confirm from "./Confirm.svelte";
  import Field from "./Field.svelte";

  interface Props {
    domain: "locks" | "elections";
    name: string;
    holder: H;
    /** The successor. */
    next: Waiter;
  }

  let { domain, name, holder, next }: Props = $props();

  const WITHIN_MS = 30_000;
  /** The holder when the dialog was opened; only that holder is asked. */
  let leaving = $state.raw<H | null>(null);
  let reason = $state("");

  function ask(client: Confirmed, token: number): Promise<unknown> {
    const request = { namespace: place.namespace, name, token, within_ms: WITHIN_MS, reason: reason.trim() };
    return client.call(`${domain}.hand_over`, request);
  }
</script>

<button type="button" onclick={() => (leaving = holder)}>Hand over…</button>
{#if leaving}
  {@const { token } = leaving}
  <Confirm
    title="Hand over {name}?"
    verb="Request hand-over"
    isDanger={false}
    act={(client) => ask(client, token)}
    close={() => (leaving = null)}
  >
    <p>
      <strong class="name">{fullName(leaving)}</strong> will be asked to hand over to
      <strong class="name">{fullName(next)}</strong>.
      If the holder does not hand over within {WITHIN_MS / 1000} seconds, the hand-over will be forced.
    </p>
    <Field maxlength={200} bind:value={reason}>Reason (sent to the holder)</Field>
  </Confirm>
{/if}
