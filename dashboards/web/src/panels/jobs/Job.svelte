<!-- One job: who runs it, and how its last run ended. -->
<script lang="ts">
  import type { JobInfo, JobRun } from "coordinator-sdk/protocol";

  import { process } from "../../lib/format";
  import { requireEffect } from "../../state/change.svelte";
  import { place } from "../../state/place.svelte";
  import { session } from "../../state/session.svelte";
  import { ask } from "../../ui/ask";
  import Card from "../../ui/Card.svelte";
  import Detail from "../../ui/Detail.svelte";
  import GrantHistory from "../../ui/GrantHistory.svelte";
  import SessionLink from "../../ui/SessionLink.svelte";
  import Lasting from "../../ui/Lasting.svelte";
  import Since from "../../ui/Since.svelte";
  import TtlRing from "../../ui/TtlRing.svelte";
  import { duration, toneOf } from "./jobs";
  import Outcome from "./Outcome.svelte";

  let { job }: { job: JobInfo } = $props();

  const runner = $derived(job.runner);
  const last = $derived(job.last);
  const mayDelete = $derived(last && !runner && session.mayChange("job:operate", job.name));

  /** Delete the run that is shown, and no later one. */
  function remove(name: string, { token, error }: JobRun): void {
    ask({
      title: `Delete the result of ${name}?`,
      verb: "Delete result",
      name,
      text: error
        ? "This deletes the recorded error. You do not need to delete it to retry, because a failed job runs again the next time it is requested."
        : "This deletes the stored result. The next process that requests the job will run it again.",
      act: async (client) => {
        const { changed } = await client.call("jobs.forget", { namespace: place.namespace, name, token });
        requireEffect(changed, "this result had already been deleted");
        return `The result of ${name} was deleted.`;
      },
    });
  }
</script>

<Detail domain="jobs" name={job.name}>
  {#snippet summary()}State: <strong class={toneOf(job)}>{job.state}</strong>{/snippet}
  {#snippet actions()}
    {#if mayDelete}
      <button type="button" class="danger" onclick={() => remove(job.name, last!)}>Delete result…</button>
    {/if}
  {/snippet}
  {#if runner}
    <Card title="Current run">
      <div class="run row">
        <TtlRing session={runner.session} />
        <div>
          <p class="name">{process(runner)}</p>
          <p class="small dim">
            <Lasting label="Running for" ms={runner.since_ms} /> · Fencing token
            <span class="mono" data-fact="token">{runner.token}</span>
          </p>
          <p class="small"><SessionLink id={runner.session} text="Session" otherwise="" /></p>
          {#if runner.work}<p class="small name">{runner.work}</p>{/if}
        </div>
      </div>
    </Card>
  {/if}
  {#if last}
    <Card title="Last run">
      <div class="run">
        <p class="name">{process(last)}</p>
        <p class="small dim">
          {last.error ? "Failed" : "Finished"}
          <Since ms={last.ended_ms} /> ago, after {duration(last)}
        </p>
        {#if last.work}<p class="small name">{last.work}</p>{/if}
      </div>
      {#if last.error}<p class="bad name">{last.error}</p>{:else}<Outcome name={job.name} />{/if}
    </Card>
  {/if}
  <Card title="Run history"><GrantHistory domain="jobs" name={job.name} holders="{runner?.token} {last?.token}" /></Card>
</Detail>

<style>
  .run {
    margin-bottom: 10px;
    overflow-wrap: anywhere;
  }
</style>
