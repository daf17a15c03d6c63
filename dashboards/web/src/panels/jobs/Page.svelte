<script lang="ts">
  import type { JobInfo } from "coordinator-sdk/protocol";

  import { count, plural } from "../../lib/format";
  import { read } from "../../state/resource.svelte";
  import Cards from "../../ui/Cards.svelte";
  import Job from "./Job.svelte";

  const answer = read("jobs.list");
  const jobs = $derived((answer.value?.jobs ?? []).toSorted((a, b) => activeAt(b) - activeAt(a)));
  const running = $derived(jobs.filter((job) => job.runner).length);

  /** Sort key: running jobs first, then the most recently finished. */
  function activeAt(job: JobInfo): number {
    return job.runner ? Number.MAX_SAFE_INTEGER : (job.last?.ended_ms ?? 0);
  }
</script>

<Cards
  title="Jobs"
  of={answer}
  items={jobs}
  noun="job"
  about="{plural(jobs.length, 'job')}, {count(running)} running."
  none="No job runs or has run"
  command="coordctl once schema-7 -- alembic upgrade head"
>
  {#snippet card(job)}<Job {job} />{/snippet}
</Cards>
