<!-- The clients that wait for locks and permits, and their blockers: as a graph and as a table. -->
<script lang="ts">
  import { EXAMPLE } from "../../lib/example";
  import { plural, span } from "../../lib/format";
  import { withOwner } from "../../lib/holders";
  import { panelOf } from "../../state/panels";
  import { href, place } from "../../state/place.svelte";
  import { read } from "../../state/resource.svelte";
  import { ticking } from "../../state/ticking.svelte";
  import Card from "../../ui/Card.svelte";
  import Empty from "../../ui/Empty.svelte";
  import Head from "../../ui/Head.svelte";
  import Loaded from "../../ui/Loaded.svelte";
  import { problemsOf } from "../../ui/problems";
  import Table from "../../ui/Table.svelte";
  import type { Column } from "../../ui/table";
  import { graphOf, type Node } from "./graph";
  import Picture from "./Picture.svelte";

  const answer = read("cluster.waits", undefined, { everyMs: 2_000 });
  const awaited = $derived(answer.value?.awaited ?? []);
  const graph = $derived(graphOf(awaited));
  const kinds = $derived(new Map(awaited.map(({ kind, name }) => [name, kind])));
  const circle = $derived(graph.nodes.filter((node) => node.isInCircle));
  const near = $derived(graph.nodes.filter((node) => node.isNearCircle));
  const waiters = $derived(graph.nodes.filter((node) => node.wants.size));
  /** When the cycle resolves itself: at the earliest timeout of its waiters. */
  const endsMs = $derived(Math.min(...circle.map(({ untilMs }) => untilMs ?? Infinity)));

  function names(nodes: Node[]): string {
    // A process that holds in one task and waits in another has two nodes.
    return [...new Set(nodes.map(({ process, owner }) => withOwner(process, owner)))].join(", ");
  }

  /** The findings about the locks and semaphores with these names. */
  function findingsOf(objects: Set<string>) {
    return [...objects].flatMap((name) => problemsOf(kinds.get(name) ?? "locks", name));
  }

  const COLUMNS: Column<Node>[] = [
    {
      title: "Waiter",
      kind: "name",
      value: ({ process }) => process,
      note: ({ owner, others }) => (others ? `${owner} and ${plural(others, "other waiter")}`.trim() : owner),
      tone: ({ isInCircle }) => (isInCircle ? "bad" : ""),
    },
    { title: "Needs", value: ({ wants }) => [...wants].join(), cell: wanted },
    { title: "Blocked by", kind: "name", value: ({ behind }) => names([...behind]) },
    { title: "Holds", kind: "name", value: ({ holds }) => [...holds].join(", ") },
    { title: "Wait time", kind: "age", width: 105, value: ({ sinceMs }) => sinceMs },
  ];
</script>

{#snippet wanted({ wants }: Node)}
  {#each wants as name, at (name)}
    {at ? ", " : ""}<a class="name" href={href(kinds.get(name) ?? "locks", [name])}>{name}</a>
  {/each}
{/snippet}

<Head title={panelOf("waits")!.title}>
  {#snippet summary()}
    {#if answer.value}
      {answer.value.total
        ? `Clients are waiting for ${plural(answer.value.total, "lock or semaphore", "locks and semaphores")}.`
        : "No clients are waiting for a lock or a permit."}
    {/if}
  {/snippet}
</Head>
<Loaded of={answer}>
  {#snippet children({ total })}
    {#if circle.length}
      <p class="warning bad" role="alert" data-fact="circle">
        <strong>Deadlock: {names(circle).includes(", ") ? "" : "tasks of "}{names(circle)} are waiting for each other.</strong>
        {#if endsMs < Infinity}
          The deadlock ends in {span(endsMs - ticking.now)}, when the first request times out. To end it
          sooner, force-release one of the locks.
        {:else}Force-release one of the locks to end the deadlock.{/if}
      </p>
    {/if}
    {#if near.length}
      <p class="warning" role="status" data-fact="near">
        <strong>Possible deadlock:</strong> the processes of {names(near)} are waiting for each other in
        different tasks. They will deadlock if a task that holds one of these locks depends on a waiting task.
      </p>
    {/if}
    <Card>
      {#if total}
        <Picture {graph} isStuck={({ holds }) => findingsOf(holds).length > 0} />
        <Table
          items={waiters}
          columns={COLUMNS}
          keyOf={({ id }) => id}
          problems={({ wants }) => findingsOf(wants)}
          label="Waiters"
          noun="waiter"
        />
        {#if total > awaited.length}
          <p class="dim small">Only the {awaited.length} locks and semaphores with the longest waits are shown.</p>
        {/if}
      {:else}
        <Empty command="coordctl lock {EXAMPLE} -- sleep 60" lead="To see a wait, run this command in two terminals:">
          There are no waits to show {place.inNamespace}.
        </Empty>
      {/if}
    </Card>
  {/snippet}
</Loaded>

<style>
  .warning {
    padding: 10px 14px;
    border-radius: 8px;
    background: var(--warn-weak);
  }

  .warning.bad {
    background: var(--bad-weak);
    color: var(--fg);
  }
</style>
