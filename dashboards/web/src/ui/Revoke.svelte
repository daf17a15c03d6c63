<!-- Takes a grant from the holder that the page showed, and from no later one. -->
<script lang="ts" generics="Info, H extends Holder">
  import type { Snippet } from "svelte";

  import type { Confirmed } from "../lib/destructive";
  import type { Grant, Holder, Kind, Waiter } from "../lib/grants";
  import { fullName } from "../lib/holders";
  import { requireEffect } from "../state/change.svelte";
  import Confirm from "./Confirm.svelte";
  import Field from "./Field.svelte";

  interface Props {
    kind: Kind<Info, H>;
    grant: Grant<H>;
    holder: H;
    next: Waiter | undefined;
    loss: Snippet<[H, Waiter | undefined, number]>;
    close: () => void;
  }

  let { kind, grant, holder, next, loss, close }: Props = $props();

  let reason = $state("");

  async function act(client: Confirmed): Promise<string> {
    const hasEnded = await kind.end(client, grant.name, holder, reason.trim(), !!grant.shared);
    requireEffect(hasEnded, `${fullName(holder)} had already left ${grant.name}, or been removed`);
    return `${fullName(holder)} was removed from the ${kind.noun} ${grant.name}.`;
  }
</script>

<Confirm
  title="{kind.question} {grant.name}?"
  verb={kind.verb}
  name={grant.name}
  invalid={kind.hasReason && !reason.trim() && "Enter a reason."}
  {act}
  {close}
>
  <p>
    {@render loss(holder, next, (grant.shared?.taken ?? 1) - 1)}
    Writes guarded by token {holder.token} will be rejected.
  </p>
  {#if kind.hasReason}
    <Field maxlength={200} bind:value={reason}>Reason (sent to the client and recorded in the audit trail)</Field>
  {/if}
</Confirm>
