<!-- Creates an API key and shows its secret once. -->
<script lang="ts">
  import type { Confirmed } from "../../lib/destructive";
  import { count } from "../../lib/format";
  import { modal } from "../../lib/modal";
  import { read } from "../../state/resource.svelte";
  import Confirm from "../../ui/Confirm.svelte";
  import Copy from "../../ui/Copy.svelte";
  import Field from "../../ui/Field.svelte";

  let { user, done, close }: { user: string; done: () => void; close: () => void } = $props();
  const uid = $props.id();

  const DAY_MS = 86_400_000;
  const DAYS_MAX = 36_500;
  const info = read("users.get", () => ({ user }));
  let label = $state("");
  let role = $state<string>();
  let days = $state(90);
  let source = $state<HTMLElement>();
  let secret = $state("");
  let isShown = $state(false);
  const invalid = $derived(
    role === undefined
      ? "Select a role."
      : !(Number.isFinite(days) && days >= 0 && days <= DAYS_MAX) && `Enter 0 to ${count(DAYS_MAX)} days.`,
  );

  async function act(client: Confirmed): Promise<string> {
    const answer = await client.call("api_keys.create", {
      ...{ user, label: label.trim() },
      ...(role && { role }),
      expires_ms: days > 0 ? Date.now() + Math.ceil(days * DAY_MS) : 0,
    });
    secret = answer.secret.startsWith("ck_") ? answer.secret : `ck_${answer.key}_${answer.secret}`;
    done();
    return `An API key was created for ${user}.`;
  }
</script>

{#if isShown}
  <dialog {@attach modal} aria-labelledby="{uid}-secret" onclose={close}>
    <div class="stack">
      <h2 id="{uid}-secret">API key created</h2>
      <p>Copy the key now. It cannot be shown again.</p>
      <code class="pre" data-fact="secret" bind:this={source}>{secret}</code>
      <div class="row">
        <Copy {source} what="key" />
        <button type="button" class="primary" onclick={close}>Done</button>
      </div>
    </div>
  </dialog>
{:else}
  <Confirm
    title="New API key for {user}"
    verb="Create key"
    isDanger={false}
    {invalid}
    {act}
    close={() => (secret ? (isShown = true) : close())}
  >
    <Field bind:value={label}>Label (for example, the program that will use the key)</Field>
    <label for="{uid}-role">Role</label>
    <select id="{uid}-role" bind:value={role}>
      <option value={undefined} disabled>Select a role</option>
      <option value="">All of the user's roles</option>
      {#each info.value?.roles ?? [] as name (name)}<option value={name}>{name}</option>{/each}
    </select>
    <Field type="number" min="0" bind:value={days}>Days until the key expires (0 for no expiration)</Field>
  </Confirm>
{/if}

<style>
  dialog {
    width: min(560px, calc(100vw - 32px));
  }
</style>
