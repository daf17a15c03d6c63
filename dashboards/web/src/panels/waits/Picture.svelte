<!-- The graph as a picture: an arrow leads from a waiter to the holder that it waits for. -->
<script lang="ts">
  import { plural } from "../../lib/format";
  import Since from "../../ui/Since.svelte";
  import type { Graph, Node } from "./graph";

  let { graph, isStuck }: { graph: Graph; isStuck: (node: Node) => boolean } = $props();

  const uid = $props.id();
  const WIDTH = 220;
  const HEIGHT = 82;
  const GAP = { x: 80, y: 26 };
  const lines = $derived(graph.nodes.flatMap((from) => [...from.behind].map((to) => ({ from, to }))));

  function left({ column }: Node): number {
    return column * (WIDTH + GAP.x);
  }

  function middle({ row }: Node): number {
    return row * (HEIGHT + GAP.y) + HEIGHT / 2;
  }

  function curve(from: Node, to: Node): string {
    const [x, y] = [left(from), middle(from)];
    const end = to.column < from.column ? left(to) + WIDTH : left(to) + WIDTH / 2;
    if (to.column < from.column) {
      const half = (x + end) / 2;
      return `M${x} ${y}C${half} ${y} ${half} ${middle(to)} ${end + 7} ${middle(to)}`;
    }
    // An arrow to a node further right passes below both nodes.
    const below = Math.max(y, middle(to)) + HEIGHT / 2 + GAP.y - 2;
    return `M${x + WIDTH / 2} ${y + HEIGHT / 2}C${x + WIDTH / 2} ${below} ${end} ${below} ${end} ${middle(to) + HEIGHT / 2 + 7}`;
  }
</script>

<div class="scroll" aria-hidden="true">
  <div
    class="picture"
    style:width="{graph.columns * (WIDTH + GAP.x) - GAP.x}px"
    style:height="{graph.rows * (HEIGHT + GAP.y)}px"
  >
    <svg width="100%" height="100%">
      <defs>
        {#each ["plain", "circle"] as kind (kind)}
          <marker id="{uid}-{kind}" class={kind} viewBox="0 0 8 8" refX="4" refY="4" markerWidth="7" markerHeight="7" orient="auto">
            <path d="M0 0 8 4 0 8Z" />
          </marker>
        {/each}
      </defs>
      {#each lines as { from, to } (`${from.id} ${to.id}`)}
        {@const kind = from.isInCircle && to.isInCircle ? "circle" : "plain"}
        <path class="line {kind}" d={curve(from, to)} marker-end="url(#{uid}-{kind})" />
      {/each}
    </svg>
    {#each graph.nodes as node (node.id)}
      <div
        class="node"
        class:blocker={!node.behind.size}
        class:stuck={isStuck(node)}
        class:circle={node.isInCircle}
        class:near={node.isNearCircle}
        style:left="{left(node)}px"
        style:top="{middle(node) - HEIGHT / 2}px"
        style:width="{WIDTH}px"
        style:height="{HEIGHT}px"
      >
        <strong class="name cut">{node.process}</strong>
        {#if node.owner || node.others}
          <span class="small dim cut">{node.owner}{#if node.others}{" "}and {plural(node.others, "other")}{/if}</span>
        {/if}
        {#if node.holds.size}<span class="small cut">Holds <strong class="name">{[...node.holds].join(", ")}</strong></span>{/if}
        {#if node.wants.size}
          <span class="small cut">
            Waiting <Since ms={node.sinceMs} /> for <strong class="name">{[...node.wants].join(", ")}</strong>
          </span>
        {/if}
      </div>
    {/each}
  </div>
</div>

<style>
  .scroll {
    overflow-x: auto;
  }

  .picture {
    position: relative;
  }

  svg {
    position: absolute;
    inset: 0;
    overflow: visible;
  }

  .line {
    fill: none;
    stroke: var(--fg-2);
    stroke-width: 1.5;
  }

  .line.circle {
    stroke: var(--bad);
    stroke-width: 2.5;
  }

  marker {
    fill: var(--fg-2);
  }

  marker.circle {
    fill: var(--bad);
  }

  .node {
    position: absolute;
    display: grid;
    align-content: center;
    padding: 4px 12px;
    border: 1px solid var(--line);
    border-radius: 8px;
    background: var(--surface);
    line-height: 18px;
  }

  .blocker {
    border: 2px solid var(--control);
    background: var(--sunken);
  }

  .stuck {
    border: 2px solid var(--warn);
    background: var(--warn-weak);
  }

  .near {
    border: 2px solid var(--warn);
  }

  .circle {
    border: 2px solid var(--bad);
    background: var(--bad-weak);
  }

  @media (max-width: 640px) {
    .scroll {
      display: none;
    }
  }
</style>
