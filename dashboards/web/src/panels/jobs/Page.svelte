<script lang="ts">
  import type { JobInfo } from "coordinator-sdk/protocol";

  import { EXAMPLE } from "../../lib/example";
  import { count, plural, process } from "../../lib/format";
  import { readListing } from "../../state/listing.svelte";
  import Listing from "../../ui/Listing.svelte";
  import type { Column } from "../../ui/table";
  import Job from "./Job.svelte";
  import { duration, toneOf } from "./jobs";

  const answer = readListing("jobs.list");
  const jobs = $derived((answer.value?.jobs ?? []).toSorted((a, b) => activeAt(b) - activeAt(a)));
  const running = $derived(jobs.filter((job) => job.runner).length);

  /** Sort key: running jobs first, then the most recently finished. */
  function activeAt(job: JobInfo): number {
    return job.runner ? Number.MAX_SAFE_INTEGER : (job.last?.ended_ms ?? 0);
  }

  const COLUMNS: Column<JobInfo>[] = [
    { title: "State", width: 90, value: ({ state }) => state, tone: toneOf },
    { title: "Time in state", kind: "age", width: 110, value: ({ runner, last }) => runner?.since_ms ?? last?.ended_ms },
    {
      title: "Duration",
      kind: "number",
      width: 100,
      value: ({ last }) => (last ? last.ended_ms - last.started_ms : undefined),
      text: ({ last }) => (last ? duration(last) : "–"),
      isOptional: true,
    },
    { title: "Process", kind: "name", value: ({ runner, last }) => ((runner ?? last) ? process((runner ?? last)!) : ""), isOptional: true },
    { title: "Last error", value: ({ last }) => last?.error, tone: () => "bad", isOptional: true },
  ];
</script>

<Listing
  domain="jobs"
  of={answer}
  items={jobs}
  columns={COLUMNS}
  noun="job"
  about="{plural(jobs.length, 'job')}, {count(running)} running."
  none="No jobs have run"
  command="coordctl once {EXAMPLE} -- echo done"
>
  {#snippet detail(job)}<Job {job} />{/snippet}
</Listing>
