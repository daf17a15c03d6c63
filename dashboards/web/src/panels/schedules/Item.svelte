<!-- One schedule: its plan, its workers, and the outcomes of its last runs. -->
<script lang="ts">
  import { count, process, span } from "../../lib/format";
  import { cluster } from "../../state/cluster.svelte";
  import { href, place } from "../../state/place.svelte";
  import { read } from "../../state/resource.svelte";
  import { session } from "../../state/session.svelte";
  import { ticking } from "../../state/ticking.svelte";
  import Card from "../../ui/Card.svelte";
  import Changes from "../../ui/Changes.svelte";
  import Confirm from "../../ui/Confirm.svelte";
  import Disclosure from "../../ui/Disclosure.svelte";
  import Empty from "../../ui/Empty.svelte";
  import Head from "../../ui/Head.svelte";
  import Loaded from "../../ui/Loaded.svelte";
  import Since from "../../ui/Since.svelte";
  import { mood, next, planned, timesZone } from "./schedules";

  let { name }: { name: string } = $props();

  type Change = "run" | "pause" | "resume" | "remove";

  const schedule = read("schedules.get", () => ({ name }));
  const CHANGES: Record<Change, { title: string; verb: string; words: string; isDanger?: boolean }> = {
    run: {
      title: "Run",
      verb: "Run now",
      isDanger: false,
      words: "The worker that has waited for the longest time runs it, besides its planned times.",
    },
    pause: {
      title: "Pause",
      verb: "Pause",
      words:
        "Planned times pass without a run until somebody resumes it. A run in progress continues.",
    },
    resume: {
      title: "Resume",
      verb: "Resume",
      isDanger: false,
      words: "It goes on with the next planned time. Those that have passed are not made up for.",
    },
    remove: {
      title: "Remove",
      verb: "Remove schedule",
      words:
        "It is deleted with its history, and a run in progress is cancelled. The next program that starts with its function defines it anew.",
    },
  };
  /** The action that the user has chosen. */
  let change = $state<Change | null>(null);
</script>

<p><a href={href("schedules")}>← All schedules</a></p>
<Head title={name} isName>
  {#snippet summary()}
    {#if schedule.value}
      {@const { every, zone } = schedule.value}
      <span data-fact="schedule">
        Every <code>{every}</code> ({timesZone(every, zone)}), next {next(schedule.value, ticking.now)}.
      </span>
    {:else if schedule.error}
      There is no such schedule{place.isPast ? " at this revision" : ""}.
    {/if}
  {/snippet}
  {#snippet actions()}
    {#if schedule.value && session.mayChange("schedule:operate", name)}
      {@const pause = schedule.value.paused ? "resume" : "pause"}
      <button type="button" onclick={() => (change = "run")}>Run now…</button>
      <button type="button" onclick={() => (change = pause)}>{CHANGES[pause].verb}…</button>
      <button type="button" class="danger" onclick={() => (change = "remove")}>Remove…</button>
    {/if}
  {/snippet}
</Head>

<Loaded of={schedule}>
  {#snippet children({ zone, runs, workers, ready, late_ms })}
    <Card title="Runs">
      {#snippet aside()}planned times in {zone}, the newest first{/snippet}
      {#if runs.length}
        <ol class="divided">
          {#each runs as run (run.planned_ms)}
            <li data-run={run.state}>
              <span class="mono small">{planned(run)}</span>
              <span class={mood(run.state)}>
                {run.state}{#if run.tries > 1}, try {count(run.tries)}{/if}
              </span>
              <span class="small dim">
                {#if run.ended_ms && run.started_ms}took {span(run.ended_ms - run.started_ms)}
                {:else if run.started_ms}for <Since ms={run.started_ms} />{/if}
              </span>
              <span class="small">
                {#if run.token}{process(run)}{/if}
                {#if run.text}<span class="name">{run.text}</span>{/if}
              </span>
            </li>
          {/each}
        </ol>
      {:else}
        <Empty>No planned time has come yet.</Empty>
      {/if}
    </Card>
    <Card title="Workers that stand ready">
      {#if workers.length}
        <ol class="divided">
          {#each workers as worker (`${worker.session} ${worker.owner}`)}
            <li class="worker">
              <span>{process(worker)}</span>
              <span class="small dim">for <Since ms={worker.since_ms} /></span>
            </li>
          {/each}
        </ol>
        {#if ready > workers.length}
          <p class="small dim">and {count(ready - workers.length)} more</p>
        {/if}
      {:else}
        <Empty>None. A run that comes due waits for one, for {span(late_ms)} at most.</Empty>
      {/if}
    </Card>
  {/snippet}
</Loaded>
<Card>
  <Disclosure title="Who changed it"><Changes domain="schedules" {name} /></Disclosure>
</Card>

{#if change}
  {@const { title, verb, words, isDanger = true } = CHANGES[change]}
  <Confirm
    title="{title} {name}{change === 'run' ? ' now' : ''}?"
    {verb}
    name={change === "remove" ? name : ""}
    {isDanger}
    act={() => cluster.client.call(`schedules.${change!}`, { namespace: place.namespace, name })}
    close={() => (change = null)}
  >
    <p>{words}</p>
  </Confirm>
{/if}

<style>
  li {
    display: grid;
    grid-template-columns: 150px 110px 90px minmax(0, 1fr);
    gap: 10px;
    align-items: baseline;
    padding: 4px 0;
  }

  li.worker {
    grid-template-columns: minmax(0, 1fr) 90px;
  }

  @media (max-width: 700px) {
    li {
      grid-template-columns: 150px minmax(0, 1fr);
    }
  }
</style>
