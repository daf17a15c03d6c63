<!-- One key: its value, its changes and their authors, and editing with conflict detection. -->
<script lang="ts">
  import { NO_ID } from "coordinator-sdk/connection";
  import type { KeyValue } from "coordinator-sdk/protocol";

  import { bytesOf, encoded, fromBase64, shown, type Bytes } from "../../lib/bytes";
  import { nameOf } from "../../lib/config";
  import { count, plural } from "../../lib/format";
  import { dialog } from "../../state/dialog.svelte";
  import { href, place } from "../../state/place.svelte";
  import { read } from "../../state/resource.svelte";
  import { session } from "../../state/session.svelte";
  import { ask } from "../../ui/ask";
  import Card from "../../ui/Card.svelte";
  import Loaded from "../../ui/Loaded.svelte";
  import Diff from "./Diff.svelte";
  import Edit from "./Edit.svelte";
  import History from "./History.svelte";
  import { bestView, render, type View } from "./views";
  import { remove } from "./write";

  let { key }: { key: Bytes } = $props();

  const name = $derived(shown(fromBase64(key)));
  const answer = read("kv.range", () => encoded({ key }), { scopes: () => [encoded({ key })] });
  const kv = $derived(answer.value?.kvs[0]);
  const bytes = $derived(bytesOf(kv, "value"));
  let wished = $state<View | "">("");
  const view = $derived(wished || bestView(bytes));
  /** The revision whose value is compared with the one that is shown; 0 for none. */
  let compared = $state(0);
  const mayWrite = $derived(session.mayWrite(key));

  /** The tree can be much longer than the screen, and on a phone it is above the value. */
  function reveal(element: HTMLElement): void {
    element.closest("section")!.scrollIntoView({ block: "nearest" });
  }

  function edit(restored: Bytes | null): void {
    dialog.open(Edit, { key, name, base: kv ?? null, restored });
  }

  function confirmDeletion({ mod_revision }: KeyValue): void {
    const records = nameOf(name) && " If it holds a configuration document, its trial and archive will be deleted too.";
    ask({
      title: `Delete ${name}?`,
      verb: "Delete key",
      name,
      text: `The key will be deleted only if it is still at revision ${mod_revision}.${records} You can restore earlier values from its history until they are compacted.`,
      act: (client) => remove(client, key, mod_revision).then(() => `The key ${name} was deleted.`),
    });
  }
</script>

<div class="parts">
  <Card title={name}>
    {#snippet aside()}
      <fieldset class="row">
        <legend class="visually-hidden">Show the value as</legend>
        {#each ["text", "json", "hex"] as const as option (option)}
          <label><input type="radio" name="view" checked={view === option} onchange={() => (wished = option)} /> {option}</label>
        {/each}
      </fieldset>
    {/snippet}
    <Loaded of={answer}>
      {#if kv}
        {#if compared && compared !== kv.mod_revision}
          <Diff {key} from={compared} to={kv} {view} close={() => (compared = 0)} />
        {:else}
          <!-- svelte-ignore a11y_no_noninteractive_tabindex -- scrollable areas must be focusable -->
          <pre class="pre" data-fact="value" tabindex="0" aria-label="Value" {@attach reveal}>{render(bytes, view)}</pre>
        {/if}
        <p class="facts small dim">
          {plural(bytes.length, "byte")} · version {count(kv.version)} · created at revision
          <span class="mono">{kv.create_revision}</span>, modified at
          <span class="mono" data-fact="mod-revision">{kv.mod_revision}</span> ·
          {#if kv.lease === NO_ID}no lease{:else}
            lease <a class="name" href={href("sessions", [kv.lease])}>{kv.lease}</a>
          {/if}
        </p>
        {#if mayWrite}
          <div class="row">
            <button type="button" onclick={() => edit(null)}>Edit…</button>
            <button type="button" class="danger" onclick={() => confirmDeletion(kv)}>Delete…</button>
          </div>
        {/if}
      {:else}
        <p data-fact="missing" {@attach reveal}>
          <span class="warn" aria-hidden="true">✕</span>
          This key {place.isPast ? `did not exist at revision ${place.rev}` : "does not exist"}. Any earlier
          values are listed in its history.
        </p>
      {/if}
    </Loaded>
  </Card>
  <Card title="History">
    {#snippet aside()}Since the last compaction{/snippet}
    <History
      {key}
      {mayWrite}
      shown={kv?.mod_revision ?? 0}
      {compared}
      compare={(revision) => (compared = revision)}
      restore={edit}
    />
  </Card>
</div>

<style>
  .parts {
    display: grid;
    grid-template-columns: minmax(0, 1fr) minmax(240px, 340px);
    gap: 16px;
    align-items: start;
    min-width: 0;
  }

  .parts > :global(section) {
    scroll-margin-top: 72px;
  }

  .facts {
    margin: 8px 0 10px;
  }

  @media (max-width: 1180px) {
    .parts {
      grid-template-columns: minmax(0, 1fr);
    }
  }
</style>
