<!-- Confirms an irreversible action: says what will happen, and may require typing a name. -->
<script lang="ts">
  import { onDestroy, type Snippet } from "svelte";

  import type { Confirmed } from "../lib/destructive";
  import { modal } from "../lib/modal";
  import { Attempt } from "../state/attempt.svelte";
  import { cluster } from "../state/cluster.svelte";
  import { rememberFocus } from "../state/focus.svelte";
  import Field from "./Field.svelte";

  interface Props {
    title: string;
    /** What the button says. */
    verb: string;
    /** What has to be typed; empty for a plain question. */
    name?: string;
    isDanger?: boolean;
    /** Whether the other fields are valid. */
    isReady?: boolean;
    /** Gets the only client whose type allows destructive operations. */
    act: (client: Confirmed) => Promise<unknown>;
    close: () => void;
    children: Snippet;
  }

  let {
    title,
    verb,
    name = "",
    isDanger = true,
    isReady = true,
    act,
    close,
    children,
  }: Props = $props();
  const uid = $props.id();

  let typed = $state("");
  const attempt = new Attempt();
  const isAllowed = $derived(isReady && !attempt.isBusy && (!name || typed === name));

  onDestroy(rememberFocus());

  function submit(event: SubmitEvent): void {
    event.preventDefault();
    if (isAllowed) void attempt.run(() => act(cluster.client as Confirmed).then(close));
  }
</script>

<dialog {@attach modal} aria-labelledby="{uid}-title" onclose={close}>
  <form onsubmit={submit}>
    <h2 id="{uid}-title">{title}</h2>
    <div class="stack">{@render children()}</div>
    {#if name}
      <Field class="mono" bind:value={typed}>Type <code>{name}</code> to confirm</Field>
    {/if}
    {#if attempt.problem}<p class="problem" role="alert">{attempt.problem}</p>{/if}
    <div class="buttons">
      <button type="button" onclick={close}>Cancel</button>
      <button type="submit" class={isDanger ? "danger" : "primary"} disabled={!isAllowed}>
        {attempt.isBusy ? "Working…" : verb}
      </button>
    </div>
  </form>
</dialog>

<style>
  dialog {
    width: min(480px, calc(100vw - 32px));
  }

  dialog::backdrop {
    background: rgb(0 0 0 / 45%);
  }

  form {
    display: grid;
    gap: 12px;
  }

  h2 {
    font-size: 14px;
  }

  .problem {
    padding: 8px 10px;
    border-radius: 6px;
    background: var(--bad-weak);
  }

  .buttons {
    display: flex;
    justify-content: flex-end;
    gap: 8px;
  }
</style>
