<script lang="ts">
  import type { Alarm } from "coordinator-sdk/protocol";

  import { cluster } from "../../state/cluster.svelte";
  import { place } from "../../state/place.svelte";
  import { read } from "../../state/resource.svelte";
  import { session } from "../../state/session.svelte";
  import Card from "../../ui/Card.svelte";
  import Confirm from "../../ui/Confirm.svelte";
  import Loaded from "../../ui/Loaded.svelte";

  const MEANING: Record<string, string> = {
    NOSPACE: "the quota or a disk is full: writes are refused until there is room again",
    CORRUPT: "members do not hold the same: compare them before anything else",
  };
  const alarms = read("alarms.list", undefined, { key: () => cluster.own?.alarms, everyMs: 3_000 });
  let ended = $state.raw<Alarm | null>(null);
  const may = $derived(!place.isPast && session.may("cluster:admin"));
</script>

<Card title="Alarms">
  <Loaded of={alarms}>
    {#snippet children({ alarms: raised })}
      {#if raised.length}
        <ul>
          {#each raised as alarm (alarm.member + alarm.alarm)}
            <li class="row between">
              <span>
                <strong class="bad"><span aria-hidden="true">▲</span> {alarm.alarm}</strong>
                at {cluster.memberName(alarm.member)}: {MEANING[alarm.alarm] ?? "see the docs"}
              </span>
              {#if may}<button type="button" class="small" onclick={() => (ended = alarm)}>End…</button>{/if}
            </li>
          {/each}
        </ul>
      {:else}
        <p><span class="ok" aria-hidden="true">●</span> No alarm is raised.</p>
      {/if}
    {/snippet}
  </Loaded>
</Card>
{#if ended}
  <Confirm
    title="End the alarm {ended.alarm}?"
    verb="End alarm"
    name={ended.alarm}
    act={async () => {
      await cluster.client.call("alarms.disarm", { member: ended!.member, alarm: ended!.alarm });
      alarms.reload();
    }}
    close={() => (ended = null)}
  >
    <p>The cluster accepts the requests that it refused. The alarm is raised again if its cause persists.</p>
  </Confirm>
{/if}

<style>
  ul {
    display: grid;
    gap: 8px;
  }
</style>
