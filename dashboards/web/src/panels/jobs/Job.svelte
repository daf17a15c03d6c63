<!-- One job: who runs it, and how its last run ended. -->
<script lang="ts">
  import type { JobInfo, JobRun } from "coordinator-sdk/protocol";

  import { count, millis, process, span } from "../../lib/format";
  import { cluster } from "../../state/cluster.svelte";
  import { href, place } from "../../state/place.svelte";
  import { session } from "../../state/session.svelte";
  import Confirm from "../../ui/Confirm.svelte";
  import Disclosure from "../../ui/Disclosure.svelte";
  import NamedCard from "../../ui/NamedCard.svelte";
  import Since from "../../ui/Since.svelte";
  import TtlRing from "../../ui/TtlRing.svelte";
  import Outcome from "./Outcome.svelte";

  let { job }: { job: JobInfo } = $props();

  const TONES: Record<string, string> = { running: "accent", done: "ok", failed: "bad" };
  /** The run when the dialog was opened; a later run is not forgotten. */
  let forgotten = $state.raw<JobRun | null>(null);
  const runner = $derived(job.runner);
  const last = $derived(job.last);
  const mayForget = $derived(last && !runner && session.mayChange("job:operate", job.name));

  function forget(): Promise<unknown> {
    const { token } = forgotten!;
    return cluster.client.call("jobs.forget", { namespace: place.namespace, name: job.name, token });
  }

  function duration(ms: number): string {
    return ms < 1_000 ? millis(ms) : span(ms);
  }
</script>

<NamedCard domain="jobs" name={job.name} changes="Who has run it">
  {#snippet facts()}
    <strong class="small {TONES[job.state] ?? 'dim'}">{job.state}</strong>
  {/snippet}
  {#snippet actions()}
    {#if mayForget}
      <button type="button" class="danger" onclick={() => (forgotten = last)}>Forget…</button>
    {/if}
  {/snippet}
  {#if runner}
    <div class="run row">
      <TtlRing session={runner.session} />
      <div>
        <span class="name">{process(runner)}</span>
        <span class="small dim">
          runs it for <Since ms={runner.since_ms} />, fencing token
          <span class="mono" data-fact="token">{count(runner.token)}</span> ·
          <a class="name" href={href("sessions", [runner.session])}>{runner.session.slice(0, 6)}…</a>
        </span>
        {#if runner.work}<div class="small name">{runner.work}</div>{/if}
      </div>
    </div>
  {/if}
  {#if last}
    <div class="run">
      <span class="name">{process(last)}</span>
      <span class="small dim">
        {last.error ? "failed" : "was done with it"}
        <Since ms={last.ended_ms} /> ago, after {duration(last.ended_ms - last.started_ms)}
      </span>
      {#if last.work}<div class="small name">{last.work}</div>{/if}
      {#if last.error}<div class="small bad name">{last.error}</div>{/if}
    </div>
    {#if !last.error}
      <Disclosure title="Outcome"><Outcome name={job.name} /></Disclosure>
    {/if}
  {/if}
</NamedCard>
{#if forgotten}
  <Confirm
    title="Forget how {job.name} ended?"
    verb="Forget outcome"
    name={job.name}
    act={forget}
    close={() => (forgotten = null)}
  >
    <p>
      {#if forgotten.error}
        Its error is removed. The next process that asks for the job runs it, as it would anyway.
      {:else}
        Its outcome is removed, and the next process that asks for the job runs it again.
      {/if}
    </p>
  </Confirm>
{/if}

<style>
  .run {
    margin-bottom: 10px;
    overflow-wrap: anywhere;
  }
</style>
