<script lang="ts">
  import type { Alarm } from "coordinator-sdk/protocol";

  import { cluster } from "../../state/cluster.svelte";
  import { read } from "../../state/resource.svelte";
  import { session } from "../../state/session.svelte";
  import Card from "../../ui/Card.svelte";
  import Confirm from "../../ui/Confirm.svelte";
  import Loaded from "../../ui/Loaded.svelte";

  const MEANING: Record<string, string> = {
    NOSPACE: "The storage quota is exhausted or a disk is full. Writes are rejected until space is freed.",
    CORRUPT: "The members' data differs. Compare the members before you clear this alarm.",
  };
  const alarms = read("alarms.list", undefined, { key: () => cluster.own?.alarms, everyMs: 3_000 });
  let ended = $state.raw<Alarm | null>(null);
  const may = $derived(session.canChange && session.may("cluster:admin"));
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
                on member <code>{cluster.memberName(alarm.member)}</code>. {MEANING[alarm.alarm] ?? ""}
              </span>
              {#if may}<button type="button" class="small" onclick={() => (ended = alarm)}>Clear…</button>{/if}
            </li>
          {/each}
        </ul>
      {:else}
        <p><span class="ok" aria-hidden="true">●</span> No alarms are active.</p>
      {/if}
    {/snippet}
  </Loaded>
</Card>
{#if ended}
  <Confirm
    title="Clear the {ended.alarm} alarm?"
    verb="Clear alarm"
    name={ended.alarm}
    act={async (client) => {
      await client.call("alarms.disarm", { member: ended!.member, alarm: ended!.alarm });
      alarms.reload();
    }}
    close={() => (ended = null)}
  >
    <p>The cluster will accept the requests that this alarm is blocking. The alarm will be raised again if its cause persists.</p>
  </Confirm>
{/if}

<style>
  ul {
    display: grid;
    gap: 8px;
  }
</style>
