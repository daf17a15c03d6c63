<!-- An item's audit trail, newest first, with one row per revision. -->
<script lang="ts">
  import type { BlameLine } from "coordinator-sdk/protocol";

  import { place } from "../state/place.svelte";
  import { read } from "../state/resource.svelte";
  import List from "./List.svelte";
  import RevisionButton from "./RevisionButton.svelte";
  import type { Column } from "./table";

  interface Props {
    domain: string;
    name: string;
    /** What the page shows of the item live. The history is reloaded when that changes. */
    follows?: unknown;
  }

  let { domain, name, follows }: Props = $props();

  /** The number of changed records to load; one revision may change several. */
  const LIMIT = 50;
  const changes = read(
    "cluster.blame",
    () => ({ domain, name, limit: LIMIT, namespace: domain === "auth" ? "" : place.namespace }),
    { everyMs: 5_000, follows: () => follows },
  );
  const revisions = $derived.by(() => {
    const merged = new Map<number, BlameLine>();
    for (const line of changes.value?.lines ?? []) {
      const what = [merged.get(line.revision)?.what, line.what].filter(Boolean).join(", ");
      merged.set(line.revision, { ...line, what });
    }
    return [...merged.values()];
  });

  const COLUMNS: Column<BlameLine>[] = [
    { title: "Operation", kind: "name", value: ({ operation, kind }) => operation || kind, cell: operation },
    { title: "Changed by", kind: "name", value: ({ actor, cause, origin }) => actor || cause || origin },
    { title: "Age", kind: "age", width: 110, value: ({ clock_ms }) => clock_ms },
    { title: "Revision", kind: "number", width: 170, value: ({ revision }) => revision, cell: revision },
  ];
</script>

{#snippet operation(line: BlameLine)}
  <span class="lines">
    <span class="name">{line.operation || line.kind}</span>
    {#if line.what}<span class="small dim">{line.what}</span>{/if}
  </span>
{/snippet}
{#snippet revision(line: BlameLine)}
  {#if domain === "auth"}{line.revision}{:else}<RevisionButton revision={line.revision} />{/if}
{/snippet}

<List
  of={changes}
  items={revisions}
  columns={COLUMNS}
  keyOf={({ revision }) => revision}
  label="Change history"
  noun="revision"
  none="No changes are recorded."
  isPartial={changes.value?.more ?? false}
  step={5}
/>
