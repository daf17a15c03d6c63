<!-- Who waits for whom, over locks and permits: a picture, and the same in sentences. -->
<script lang="ts">
  import { plural, span } from "../../lib/format";
  import { href } from "../../state/place.svelte";
  import { read } from "../../state/resource.svelte";
  import { ticking } from "../../state/ticking.svelte";
  import Card from "../../ui/Card.svelte";
  import Empty from "../../ui/Empty.svelte";
  import Head from "../../ui/Head.svelte";
  import Loaded from "../../ui/Loaded.svelte";
  import Since from "../../ui/Since.svelte";
  import { graphOf, type Node } from "./graph";
  import Picture from "./Picture.svelte";

  const answer = read("cluster.waits", undefined, { everyMs: 2_000 });
  const awaited = $derived(answer.value?.awaited ?? []);
  const graph = $derived(graphOf(awaited));
  const byId = $derived(new Map(graph.nodes.map((node) => [node.id, node])));
  const kinds = $derived(new Map(awaited.map(({ kind, name }) => [name, kind])));
  const circle = $derived(graph.nodes.filter((node) => node.isInCircle));
  const near = $derived(graph.nodes.filter((node) => node.isNearCircle));
  const waiters = $derived(graph.nodes.filter((node) => node.wants.size));
  /** When the cycle resolves itself: at the earliest timeout of its waiters. */
  const endsMs = $derived(Math.min(...circle.map(({ untilMs }) => untilMs ?? Infinity)));

  function names(nodes: Node[]): string {
    return nodes.map(({ owner }) => owner).join(", ");
  }
</script>

<Head title="Who waits for whom">
  {#snippet summary()}
    {#if answer.value}
      {answer.value.total
        ? `${plural(answer.value.total, "lock or semaphore", "locks and semaphores")} awaited. The green ones hold up the others.`
        : "Nobody waits for a lock or permit."}
    {/if}
  {/snippet}
</Head>
<Loaded of={answer}>
  {#snippet children({ total })}
    {#if circle.length}
      <p class="warning bad" role="alert" data-fact="circle">
        <strong>{names(circle)} wait for each other.</strong>
        {#if endsMs < Infinity}
          It ends by itself in {span(endsMs - ticking.now)}, when the first of them gives up; or release
          one of the locks by force.
        {:else}Release one of the locks by force.{/if}
      </p>
    {/if}
    {#if near.length}
      <p class="warning" role="status" data-fact="near">
        <strong>A circle is about to close:</strong> the processes of {names(near)} wait for each other with
        different tasks. It closes if one task needs what the other holds.
      </p>
    {/if}
    <Card>
      {#if total}
        <Picture {graph} />
        <ul class="divided">
          {#each waiters as node (node.id)}
            <li class:bad={node.isInCircle}>
              <strong class="name">{node.owner}</strong> <span class="small dim">{node.process}</span>
              has waited <Since ms={node.sinceMs} /> for
              {#each node.wants as name, at (name)}{at ? ", " : ""}<a
                  class="name"
                  href={href(kinds.get(name) ?? "locks", [name])}>{name}</a
                >{/each}{#if node.behind.size}, which
                <strong class="name">{names([...node.behind].map((id) => byId.get(id)!))}</strong>
                {node.behind.size > 1 ? "have" : "has"}{/if}{#if node.holds.size}; has
                <span class="name">{[...node.holds].join(", ")}</span> meanwhile{/if}.
              {#if node.others}<span class="dim">{plural(node.others, "more waits", "more wait")} for it.</span>{/if}
            </li>
          {/each}
        </ul>
        {#if total > awaited.length}
          <p class="dim small">Shown are the {awaited.length} that have been awaited longest.</p>
        {/if}
      {:else}
        <Empty command="coordctl lock nightly-report -- sleep 60" lead="Run this twice, and one waits for the other:">
          Nobody waits here: every lock and permit is given at once.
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

  ul {
    margin-top: 14px;
  }

  li {
    padding: 6px 0;
  }
</style>
