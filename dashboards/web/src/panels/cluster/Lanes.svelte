<!-- The log of each member as a lane: applied, committed, appended; the right edge is the last entry. -->
<script lang="ts">
  import type { ClusterSample } from "coordinator-sdk/protocol";

  import { isReached, logSystem } from "../../lib/standing";
  import { count, millis, size, span } from "../../lib/format";
  import { LAG_ENTRIES, lagOf, lastIndex } from "../../lib/verdict";

  let { sample }: { sample: ClusterSample } = $props();

  const WIDTHS = [160, 1_000, 10_000, 100_000, 1_000_000, 100_000_000];

  const last = $derived(lastIndex(sample));
  const isShared = $derived(logSystem(sample) !== "");
  const behind = $derived(
    Math.max(0, ...sample.members.filter(isReached).map((standing) => lagOf(standing, last))),
  );
  /** How many of the newest entries are shown: as many as the slowest member needs. */
  const width = $derived(WIDTHS.find((entries) => entries > behind * 1.2) ?? WIDTHS.at(-1)!);

  function part(from: number, to: number): string {
    const start = Math.max(0, last - width);
    const share = (Math.max(to, start) - Math.max(from, start)) / Math.max(1, last - start);
    return `${Math.max(0, share) * 100}%`;
  }
</script>

<div class="lanes" role="table" aria-label="Log of each member">
  <div class="line head" role="row">
    <span role="columnheader">Member</span>
    <span role="columnheader" class="log">Last {count(width)} entries</span>
    <span role="columnheader" class="number">Commit</span>
    <span role="columnheader" class="number">Lag</span>
    <span role="columnheader" class="number wide">Round trip</span>
    <span role="columnheader" class="number wide">Data size</span>
  </div>
  {#each sample.members as standing (standing.member.member)}
    {@const status = standing.status}
    {@const leads = standing.member.member === sample.leader}
    {@const reached = isReached(standing)}
    {@const lag = lagOf(standing, last)}
    <div
      class="line"
      class:lost={!reached}
      role="row"
      data-member={standing.member.name}
      data-role={leads ? "leader" : (status?.role ?? "")}
      data-reached={reached}
    >
      <span role="cell" class="who">
        <span class="name">{standing.member.name || standing.member.member}</span>
        {#if leads && reached}
          <strong class="accent small">
            <span aria-hidden="true">◆</span>
            {isShared ? "active" : "leader"}
          </strong>
        {:else if !reached}
          <span class="bad small">
            <span aria-hidden="true">✕</span>
            {#if standing.heard_ms >= 0}last seen {span(standing.heard_ms)} ago
            {:else}{standing.member.is_started ? "unreachable" : "not started yet"}{/if}
          </span>
        {:else if standing.member.is_learner}
          <span class="dim small">learner</span>
        {:else}
          <span class="dim small">{status?.role.endsWith("candidate") ? "candidate" : status?.role}</span>
        {/if}
      </span>
      <span role="cell" class="lane">
        {#if status}
          <span class="visually-hidden">
            applied {status.applied_index}, committed {status.commit_index}, appended {status.index}
            of {last}
          </span>
          <i class="applied" class:slow={lag > LAG_ENTRIES} style:width={part(0, status.applied_index)}></i>
          <i class="committed" style:width={part(status.applied_index, status.commit_index)}></i>
          <i class="appended" style:width={part(Math.max(status.applied_index, status.commit_index), status.index)}></i>
        {/if}
      </span>
      <span role="cell" class="number">{status ? count(status.commit_index) : "–"}</span>
      <span role="cell" class="number" class:warn={reached && lag > LAG_ENTRIES}>
        {#if reached && lag > LAG_ENTRIES}<span aria-label="lagging">▲</span>{/if}
        {reached ? count(lag) : "–"}
      </span>
      <span role="cell" class="number wide">
        {standing.round_trip_us && reached ? millis(standing.round_trip_us / 1000) : "–"}
      </span>
      <span role="cell" class="number wide">{status ? size(status.bytes_used) : "–"}</span>
    </div>
  {/each}
</div>
<p class="legend row small dim" aria-hidden="true">
  <span><i class="applied"></i>applied</span>
  <span><i class="committed"></i>committed</span>
  <span><i class="appended"></i>appended, not committed</span>
</p>

<style>
  .lanes {
    display: grid;
    font-size: 13px;
  }

  .line {
    display: grid;
    grid-template-columns: minmax(130px, 190px) minmax(120px, 1fr) 90px 80px 90px 80px;
    gap: 8px;
    align-items: center;
    min-height: 38px;
    border-top: 1px solid var(--line);
  }

  .head {
    min-height: 28px;
    border-top: 0;
    color: var(--fg-2);
    font-size: 12px;
  }

  .head .number {
    font-family: var(--sans);
  }

  .who {
    display: flex;
    flex-wrap: wrap;
    gap: 0 8px;
    align-items: baseline;
    min-width: 0;
  }

  .who .name {
    font-weight: 600;
  }

  .lane {
    display: flex;
    height: 16px;
    overflow: hidden;
    border-right: 2px solid var(--fg);
    border-radius: 3px 0 0 3px;
    background: var(--sunken);
  }

  i.applied {
    background: var(--accent);
  }

  i.slow {
    background: var(--warn);
  }

  i.committed {
    background: color-mix(in srgb, var(--accent) 45%, var(--surface));
  }

  i.appended {
    background: repeating-linear-gradient(
      135deg,
      var(--control) 0 2px,
      transparent 2px 5px
    );
  }

  .lost .lane {
    opacity: 0.35;
    filter: grayscale(1);
  }

  .legend {
    gap: 4px 16px;
    margin-top: 8px;
  }

  .legend i {
    width: 14px;
    height: 8px;
    border-radius: 2px;
  }

  @media (max-width: 720px) {
    .line {
      grid-template-columns: minmax(0, 1fr) 80px 64px;
    }

    .wide,
    .head .log {
      display: none;
    }

    .lane {
      grid-area: 2 / 1 / 3 / -1;
      height: 12px;
      margin-bottom: 8px;
    }
  }
</style>
