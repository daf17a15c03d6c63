<!-- The configuration documents, and their trial versions. -->
<script lang="ts">
  import { encodeText, type KeyRange } from "../../lib/bytes";
  import { archiveOf, documentsOf, folderOf, rangeOf, type ConfigDocument } from "../../lib/config";
  import { EXAMPLE } from "../../lib/example";
  import { count, plural } from "../../lib/format";
  import { partsOf } from "../../lib/keynames";
  import { dialog } from "../../state/dialog.svelte";
  import { href, place } from "../../state/place.svelte";
  import { resource } from "../../state/resource.svelte";
  import { session } from "../../state/session.svelte";
  import Card from "../../ui/Card.svelte";
  import Detail from "../../ui/Detail.svelte";
  import Listing from "../../ui/Listing.svelte";
  import type { Column } from "../../ui/table";
  import Authors from "./Authors.svelte";
  import Edit from "./Edit.svelte";
  import { keysOf, readableKeysOf, readAll } from "./read";

  /** A user who may read none of the documents asks for all, to get the refusal. */
  function ranges(): KeyRange[] {
    if (place.name) return [rangeOf(folderOf(place.namespace) + place.name)];
    const readable = readableKeysOf(place.namespace);
    return readable.length ? readable : [keysOf(place.namespace)];
  }

  const answer = resource({
    key: ranges,
    ask: async (revision) => {
      const parts = await Promise.all(ranges().map((range) => readAll(range, revision)));
      return { kvs: parts.flatMap(({ kvs }) => kvs) };
    },
    scopes: ranges,
  });
  const documents = $derived(documentsOf(answer.value?.kvs ?? []));
  const trials = $derived(documents.filter(({ trial }) => trial).length);

  const COLUMNS: Column<ConfigDocument>[] = [
    { title: "State", width: 90, value: ({ problem }) => (problem ? "invalid" : "valid"), tone: ({ problem }) => (problem ? "bad" : "dim") },
    { title: "Trial", value: ({ trial, triedBy }) => (trial ? triedBy : "") },
    { title: "Revision", kind: "number", width: 170, value: ({ revision }) => revision, text: ({ revision }) => String(revision), isOptional: true },
    { title: "Reason for last change", value: ({ reason }) => reason, width: 300, isOptional: true },
  ];
</script>

<Listing
  domain="config"
  of={answer}
  items={documents}
  columns={COLUMNS}
  noun="document"
  about="{plural(documents.length, 'document')}{trials ? `, ${count(trials)} with a trial version` : ''}."
  none="There are no configuration documents"
  command={`coordctl config put ${EXAMPLE} '{"max_items": 50}'`}
>
  {#snippet detail(base)}
    {@const { name, key, revision, value, problem, reason, trial, triedBy } = base}
    <Detail domain="config" {name}>
      {#snippet summary()}Revision {revision}{reason && `: ${reason}`}{/snippet}
      {#snippet actions()}
        {#if session.mayWrite(encodeText(key))}<button type="button" onclick={() => dialog.open(Edit, { base })}>Edit…</button>{/if}
        <a class="button" href={href("keys", partsOf(encodeText(key)))}>View key</a>
      {/snippet}
      {#if problem}
        <p class="bad" role="alert" data-fact="invalid-document">
          This version is invalid, so programs keep their last valid one. {problem}
        </p>
      {/if}
      <div class="columns">
        <Card title="Current version">
          <!-- svelte-ignore a11y_no_noninteractive_tabindex -- scrollable areas must be focusable -->
          <pre class="pre" tabindex="0" aria-label="Current version of {name}">{value}</pre>
        </Card>
        {#if trial}
          <Card title="Trial version">
            {#snippet aside()}Applies to {triedBy}{/snippet}
            <!-- svelte-ignore a11y_no_noninteractive_tabindex -- scrollable areas must be focusable -->
            <pre class="pre" tabindex="0" aria-label="Trial version of {name}">{trial}</pre>
          </Card>
        {/if}
      </div>
      <Card title="Change history"><Authors {key} archive={archiveOf(key, answer.value?.kvs ?? [])} /></Card>
    </Detail>
  {/snippet}
</Listing>
