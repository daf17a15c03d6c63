<!-- Confirms an action: says what will happen, and may require typing a name. Open it with `ask` or `dialog.open`. -->
<script lang="ts">
  import { onDestroy, type Snippet } from "svelte";

  import type { Confirmed } from "../lib/destructive";
  import { modal } from "../lib/modal";
  import { Change } from "../state/change.svelte";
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
    /** What is missing or wrong in the other fields, if anything. */
    invalid?: string | false;
    /** Whether the action must wait, for a reason that the dialog's content shows. */
    isBlocked?: boolean;
    /** Gets the only client whose type allows destructive operations, and returns what has happened. */
    act: (client: Confirmed) => Promise<string>;
    /** Called as the dialog closes after a success, for example to go to another page. */
    after?: () => void;
    close: () => void;
    text?: string;
    children?: Snippet;
  }

  let { title, verb, name = "", isDanger = true, invalid = "", isBlocked = false, act, after, close, text, children }: Props = $props();
  const uid = $props.id();

  let typed = $state("");
  const change = new Change();
  const isAllowed = $derived(!invalid && !isBlocked && !change.isBusy && (!name || typed === name));
  let isOpen = true;

  onDestroy(rememberFocus());
  onDestroy(() => (isOpen = false));

  async function submit(event: SubmitEvent): Promise<void> {
    event.preventDefault();
    if (!isAllowed || !(await change.make(() => act(cluster.client as Confirmed))) || !isOpen) return;
    after?.();
    close();
  }
</script>

<!-- A request that was sent cannot be canceled, so the dialog stays for its answer. -->
<dialog
  {@attach modal}
  aria-labelledby="{uid}-title"
  onclose={(event) => (change.isBusy ? modal(event.currentTarget) : close())}
>
  <form class="stack" onsubmit={submit}>
    <h2 id="{uid}-title">{title}</h2>
    <div class="stack">
      {#if text}<p>{text}</p>{/if}
      {@render children?.()}
    </div>
    {#if name}
      <Field class="mono" bind:value={typed}>Type <code>{name}</code> to confirm</Field>
    {/if}
    {#if invalid}<p class="small warn" aria-live="polite" data-fact="invalid">{invalid}</p>{/if}
    {#if change.problem}<p class="problem" role="alert">{change.problem}</p>{/if}
    <div class="buttons">
      <button type="button" disabled={change.isBusy} onclick={close}>Cancel</button>
      <button type="submit" class={isDanger ? "danger" : "primary"} disabled={!isAllowed}>
        {change.isBusy ? "Working…" : verb}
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
