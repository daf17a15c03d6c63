<!-- Findings, each with its cause, its next step and a link. Longer lists get denser, to fit on one screen. -->
<script lang="ts">
  import type { ClusterFinding } from "coordinator-sdk/protocol";
  import { SvelteSet } from "svelte/reactivity";

  import { count, process } from "../lib/format";
  import { health, subjectOf } from "../state/health.svelte";
  import { href, hrefIn, place } from "../state/place.svelte";
  import { clock } from "../state/times.svelte";
  import Command from "./Command.svelte";
  import Sentence from "./Sentence.svelte";

  let { findings }: { findings: readonly ClusterFinding[] } = $props();

  /** Up to this many findings are shown in full. */
  const FULL_MAX = 4;
  /** Up to this many findings show their whole cause. */
  const WRAPPED_MAX = 8;
  /** Up to this many findings show the first line of their advice. */
  const ADVISED_MAX = 12;
  const SHOWN_MAX = 18;
  /** Up to this many other objects of the same process are named. */
  const NAMED_MAX = 3;
  /** The first sentence or clause, which says what is wrong; the rest gives the cause. */
  const HEADLINE = /^.*?[.:](?= )/;

  const expanded = new SvelteSet<string>();
  let showsAll = $state(false);
  const isCompact = $derived(findings.length > FULL_MAX);
  const shown = $derived(showsAll || findings.length <= SHOWN_MAX ? findings : mostVaried());

  /** The first findings of each kind, so that many of one kind cannot hide another kind. */
  function mostVaried(): ClusterFinding[] {
    const rankOf = (finding: ClusterFinding) => findings.filter(({ kind }) => kind === finding.kind).indexOf(finding);
    const chosen = new Set(findings.toSorted((a, b) => rankOf(a) - rankOf(b)).slice(0, SHOWN_MAX));
    return findings.filter((finding) => chosen.has(finding));
  }

  /** Members can report the same subject, so equal keys are numbered. */
  const keyed = $derived.by(() => {
    const seen = new Map<string, number>();
    return shown.map((finding) => {
      const key = JSON.stringify([finding.kind, finding.member, finding.domain, finding.namespace, finding.name]);
      seen.set(key, (seen.get(key) ?? 0) + 1);
      return { finding, key: `${key}${seen.get(key)}` };
    });
  });

  /** The names of the other objects whose issues have the same process. */
  function sharingProcess({ name, process: own }: ClusterFinding): string[] {
    if (!own?.pid) return [];
    const same = health.findings.filter((other) => JSON.stringify(other.process) === JSON.stringify(own));
    return [...new Set(same.filter((other) => other.name !== name).map((other) => `'${other.name}'`))];
  }

  /** The address of the finding's subject; empty if that page is already shown. */
  function addressOf(finding: ClusterFinding): string {
    const { panel, namespace, name } = subjectOf(finding);
    const address = hrefIn(namespace || place.namespace, href(panel, name ? [name] : []));
    return address === href(place.panel, place.name ? [place.name] : []) ? "" : address;
  }
</script>

{#if findings.length}
  <ul aria-label="Issues" class="divided" class:compact={isCompact}>
    {#each keyed as { finding, key } (key)}
      {@const address = addressOf(finding)}
      {@const { namespace } = subjectOf(finding)}
      {@const text = `${finding.found}.`}
      {@const headline = HEADLINE.exec(text)?.[0] ?? text}
      {@const isFull = !isCompact || expanded.has(key)}
      <li class:bad={finding.level === "bad"} data-finding={finding.kind}>
        <span class="sign" role="img" aria-label={finding.level === "bad" ? "Critical" : "Warning"}>
          {finding.level === "bad" ? "✕" : "▲"}
        </span>
        <p class="found" class:cut={!isFull && findings.length > WRAPPED_MAX}>
          {#if namespace && namespace !== place.namespace}<span class="tag" title="Namespace">{namespace}</span>{/if}
          <strong><Sentence text={headline} /></strong><Sentence text={text.slice(headline.length)} />
        </p>
        <span class="tools small">
          <!-- Members only read the stored status of instances; at most one of them has probed. -->
          {#if finding.observer && finding.domain !== "services" && isFull}
            <span class="dim">observed by <span data-fact="observer">{finding.observer}</span></span>
          {/if}
          {#if finding.since_ms && isFull}<span class="dim">since {clock(finding.since_ms)}</span>{/if}
          {#if address}<a href={address}>View</a>{/if}
          {#if isCompact}
            <button
              type="button"
              class="quiet small link"
              aria-expanded={isFull}
              onclick={() => expanded.delete(key) || expanded.add(key)}>{isFull ? "Less" : "More"}</button
            >
          {/if}
        </span>
        {#if isFull || findings.length <= ADVISED_MAX}
          {@const { advice, command } = finding}
          <p class="advice" class:cut={!isFull}>
            {#if finding.process}
              {@const others = isFull ? sharingProcess(finding) : []}
              <span class="process" data-fact="process">
                Process: <strong class="name">{process(finding.process)}</strong>
                {#if finding.process.address}at <span class="name">{finding.process.address}</span>{/if}
                {#if others.length}
                  <span class="dim">(also affects {others.length > NAMED_MAX ? `${others.length} others` : others.join(", ")})</span>
                {/if}
              </span>
            {/if}
            <span class="next">
              <Sentence text={command ? advice.slice(0, -command.length) : advice} />
              {#if command && isFull}<Command text={command} isInline />{:else if command}<code>{command}</code>{/if}
            </span>
          </p>
        {/if}
      </li>
    {/each}
    {#if shown.length < findings.length}
      <li class="more">
        <button type="button" class="quiet small" onclick={() => (showsAll = true)}>
          Show all {count(findings.length)} issues
        </button>
      </li>
    {/if}
  </ul>
{/if}

<style>
  ul {
    overflow: hidden;
    border: 1px solid var(--line);
    border-radius: 10px;
    background: var(--surface);
  }

  li {
    --tone: var(--warn);
    display: grid;
    grid-template-columns: 14px minmax(0, 1fr) auto;
    gap: 0 8px;
    align-items: baseline;
    padding: 10px 12px 10px 16px;
    background: color-mix(in srgb, var(--warn-weak) 55%, var(--surface));
    box-shadow: inset 4px 0 var(--tone);
    color: var(--fg);
  }

  li.bad {
    --tone: var(--bad);
    background: color-mix(in srgb, var(--bad-weak) 55%, var(--surface));
  }

  .compact li {
    padding-block: 3px 5px;
    font-size: 13px;
  }

  li.more {
    display: block;
  }

  .sign {
    color: var(--tone);
    font-size: 12px;
  }

  strong {
    font-weight: 600;
  }

  .advice {
    grid-column: 2 / -1;
    color: var(--fg-2);
    font-size: 13px;
  }

  .compact .advice {
    font-size: 12px;
    line-height: 18px;
  }

  .advice :global(code) {
    color: var(--fg);
  }

  .process {
    display: block;
    color: var(--fg);
  }

  .cut .process {
    display: inline;
    margin-right: 8px;
  }

  .tools {
    display: flex;
    align-items: baseline;
    gap: 12px;
    white-space: nowrap;
  }

  .tools a {
    line-height: 24px;
  }

  .tools button {
    justify-content: center;
    width: 42px;
  }

  @media (max-width: 640px) {
    li {
      grid-template-columns: 14px minmax(0, 1fr);
    }

    .tools {
      grid-area: 3 / 2;
      flex-wrap: wrap;
      row-gap: 0;
      white-space: normal;
    }

    .found.cut,
    .cut .process {
      white-space: normal;
    }

    .cut .next {
      display: none;
    }
  }
</style>
