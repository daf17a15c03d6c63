<!-- The findings, each with its age and remedy. -->
<script lang="ts">
  import type { ClusterFinding } from "coordinator-sdk/protocol";

  import { clock } from "../lib/format";
  import { href } from "../state/place.svelte";

  let { findings }: { findings: readonly ClusterFinding[] } = $props();

  /** The page of the finding's subject, if it has one. */
  function place({ kind, domain, name }: ClusterFinding): string {
    if (kind === "task_failed") return "";
    if (domain === "topics" && !/[*>]/.test(name)) return href("topics", [name]);
    return domain === "locks" ? href("locks", [], new URLSearchParams({ filter: name })) : "";
  }
</script>

<ul>
  {#each findings as finding (JSON.stringify([finding.kind, finding.member, finding.domain, finding.namespace, finding.name]))}
    {@const to = place(finding)}
    <li class={finding.level} data-finding={finding.kind}>
      <span class="sign" aria-hidden="true">▲</span>
      <div>
        <p class="found">
          {finding.found}.
          {#if finding.since_ms}<span class="since">Since {clock(finding.since_ms)}.</span>{/if}
        </p>
        <p class="advice">
          {finding.advice}
          {#if to}<a href={to}>Show it</a>{/if}
        </p>
      </div>
    </li>
  {/each}
</ul>

<style>
  ul {
    display: grid;
    gap: 8px;
    margin: 0;
    padding: 0;
    list-style: none;
  }

  li {
    display: grid;
    grid-template-columns: auto minmax(0, 1fr);
    gap: 10px;
    padding: 12px 16px;
    border: 1px solid var(--warn);
    border-radius: 10px;
    background: var(--warn-weak);
  }

  .bad {
    border-color: var(--bad);
    background: var(--bad-weak);
  }

  .sign {
    color: var(--warn);
    line-height: 22px;
  }

  .bad .sign {
    color: var(--bad);
  }

  p {
    color: var(--fg);
    overflow-wrap: anywhere;
  }

  .found {
    font-size: 15px;
    font-weight: 600;
    line-height: 22px;
  }

  .since {
    font-weight: 400;
  }

  .advice {
    margin-top: 2px;
  }
</style>
