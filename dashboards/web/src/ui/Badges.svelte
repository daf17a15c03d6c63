<!-- An object's findings in a word or two each; its detail page has the full text. -->
<script lang="ts">
  import type { ClusterFinding } from "coordinator-sdk/protocol";

  import { labelOf } from "./problems";

  let { findings }: { findings: readonly ClusterFinding[] } = $props();
</script>

{#each new Map(findings.map((finding) => [finding.kind, finding])) as [kind, finding] (kind)}
  <span class="badge" class:severe={finding.level === "bad"} data-badge={kind} title={finding.found}>
    <span aria-hidden="true">{finding.level === "bad" ? "✕" : "▲"}</span>
    {labelOf(finding)}
  </span>
{/each}

<style>
  .badge {
    padding: 0 7px;
    border-radius: 10px;
    background: var(--warn-weak);
    color: var(--warn);
    font: 600 12px/20px var(--sans);
  }

  .severe {
    background: var(--bad-weak);
    color: var(--bad);
  }
</style>
