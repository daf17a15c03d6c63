<!-- One schedule: its plan, its workers, and the outcomes of its last runs. -->
<script lang="ts">
  import type { ScheduledRunInfo, ScheduleWorker } from "coordinator-sdk/protocol";

  import { count, process, span } from "../../lib/format";
  import { requireEffect } from "../../state/change.svelte";
  import { place } from "../../state/place.svelte";
  import { read } from "../../state/resource.svelte";
  import { session } from "../../state/session.svelte";
  import { ticking } from "../../state/ticking.svelte";
  import { markUsedWhen } from "../../state/usage.svelte";
  import { ask } from "../../ui/ask";
  import Card from "../../ui/Card.svelte";
  import Changes from "../../ui/Changes.svelte";
  import Detail from "../../ui/Detail.svelte";
  import Empty from "../../ui/Empty.svelte";
  import Loaded from "../../ui/Loaded.svelte";
  import type { Column } from "../../ui/table";
  import Table from "../../ui/Table.svelte";
  import { next, planned, timesZone, tone } from "./schedules";

  let { name }: { name: string } = $props();

  type Change = "run" | "pause" | "resume" | "remove";

  const schedule = read("schedules.get", () => ({ name }));
  markUsedWhen(() => schedule.value !== undefined);
  const CHANGES: Record<Change, { title: string; verb: string; words: string; done: string; isDanger?: boolean }> = {
    run: {
      title: "Run",
      verb: "Run now",
      done: "triggered",
      isDanger: false,
      words: "This starts an extra run on the worker that has waited longest. Scheduled runs will not be affected.",
    },
    pause: {
      title: "Pause",
      verb: "Pause",
      done: "paused",
      words:
        "No runs will start until the schedule is resumed. A run in progress will continue.",
    },
    resume: {
      title: "Resume",
      verb: "Resume",
      done: "resumed",
      isDanger: false,
      words: "The schedule will resume with its next scheduled run. Runs that were due during the pause will be skipped.",
    },
    remove: {
      title: "Delete",
      verb: "Delete schedule",
      done: "deleted",
      words:
        "This deletes the schedule and its history, and cancels any run in progress. A program that defines the schedule will create it again when it starts.",
    },
  };

  const RUN_COLUMNS: Column<ScheduledRunInfo>[] = [
    { title: "Scheduled time", kind: "name", width: 200, value: ({ planned_ms }) => planned_ms, text: planned },
    {
      title: "State",
      width: 140,
      value: ({ state }) => state,
      text: ({ state, tries }) => (tries > 1 ? `${state} (attempt ${count(tries)})` : state),
      tone: ({ state }) => tone(state),
    },
    {
      title: "Duration",
      kind: "number",
      width: 100,
      value: (run) => (run.started_ms ? durationMs(run) : undefined),
      text: (run) => (run.started_ms ? span(durationMs(run)) : "–"),
    },
    { title: "Worker", kind: "name", value: (run) => (run.token ? process(run) : "") },
    { title: "Details", value: ({ text }) => text },
  ];
  const WORKER_COLUMNS: Column<ScheduleWorker>[] = [
    { title: "Process", kind: "name", value: process },
    { title: "Ready for", kind: "age", width: 110, value: ({ since_ms }) => since_ms },
  ];

  function durationMs({ started_ms, ended_ms }: ScheduledRunInfo): number {
    return (ended_ms || ticking.now) - started_ms;
  }

  function confirm(change: Change): void {
    const { title, verb, words, done, isDanger = true } = CHANGES[change];
    ask({
      title: `${title} ${name}${change === "run" ? " now" : ""}?`,
      verb,
      name: change === "remove" ? name : "",
      isDanger,
      text: words,
      act: async (client) => {
        const result = await client.call(`schedules.${change}`, { namespace: place.namespace, name });
        requireEffect(!("changed" in result) || result.changed, `${name} had already been ${done}`);
        return `The schedule ${name} was ${done}.`;
      },
    });
  }
</script>

<Detail domain="schedules" {name}>
  {#snippet summary()}
    {#if schedule.value}
      {@const { every, zone } = schedule.value}
      <span data-fact="schedule">
        Schedule: <code>{every}</code> ({timesZone(every, zone)}). Next run: {next(schedule.value, ticking.now)}.
      </span>
    {:else if schedule.error}
      This schedule {place.isPast ? "did not exist at this revision" : "does not exist"}.
    {/if}
  {/snippet}
  {#snippet actions()}
    {#if schedule.value && session.mayChange("schedule:operate", name)}
      {@const pause = schedule.value.paused ? "resume" : "pause"}
      <button type="button" onclick={() => confirm("run")}>Run now…</button>
      <button type="button" onclick={() => confirm(pause)}>{CHANGES[pause].verb}…</button>
      <button type="button" class="danger" onclick={() => confirm("remove")}>Delete…</button>
    {/if}
  {/snippet}
  <Loaded of={schedule}>
    {#snippet children({ zone, runs, workers, ready, late_ms })}
      <Card title="Runs">
        {#snippet aside()}Time zone: {zone}{/snippet}
        {#if runs.length}
          <Table items={runs} columns={RUN_COLUMNS} keyOf={({ planned_ms }) => planned_ms} label="Runs" noun="run" />
        {:else}
          <Empty>This schedule has not run yet.</Empty>
        {/if}
      </Card>
      <Card title="Ready workers">
        {#if workers.length}
          <Table
            items={workers}
            columns={WORKER_COLUMNS}
            keyOf={({ session, owner }) => `${session} ${owner}`}
            label="Ready workers"
            noun="worker"
            isPartial={ready > workers.length}
          />
        {:else}
          <Empty>No workers are ready. A run that is due waits up to {span(late_ms)} for a worker.</Empty>
        {/if}
      </Card>
    {/snippet}
  </Loaded>
  <Card title="Change history"><Changes domain="schedules" {name} follows={schedule.value} /></Card>
</Detail>
