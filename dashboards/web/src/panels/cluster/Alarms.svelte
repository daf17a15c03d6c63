<script lang="ts">
  import type { Alarm } from "coordinator-sdk/protocol";

  import { requireEffect } from "../../state/change.svelte";
  import { cluster } from "../../state/cluster.svelte";
  import { read } from "../../state/resource.svelte";
  import { session } from "../../state/session.svelte";
  import { ask } from "../../ui/ask";
  import Card from "../../ui/Card.svelte";
  import Loaded from "../../ui/Loaded.svelte";

  const MEANING: Record<string, string> = {
    NOSPACE: "The storage quota is exhausted or a disk is full. Writes are rejected until space is freed.",
    CORRUPT: "The members' data differs. Compare the members before you clear this alarm.",
  };
  /** Derived as text, so that a sample with the same alarms does not restart the request. */
  const reported = $derived(JSON.stringify(cluster.own?.alarms));
  const alarms = read("alarms.list", undefined, { key: () => reported, everyMs: 3_000 });
  const may = $derived(session.mayChange("cluster:admin"));

  function clear({ member, alarm }: Alarm): void {
    ask({
      title: `Clear the ${alarm} alarm?`,
      verb: "Clear alarm",
      name: alarm,
      text: "The cluster will accept the requests that this alarm is blocking. The alarm will be raised again if its cause persists.",
      act: async (client) => {
        const cleared = await client.call("alarms.disarm", { member, alarm });
        alarms.reload();
        requireEffect(cleared.alarms.length, "the alarm had already been cleared");
        return `The ${alarm} alarm was cleared.`;
      },
    });
  }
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
              {#if may}<button type="button" class="small" onclick={() => clear(alarm)}>Clear…</button>{/if}
            </li>
          {/each}
        </ul>
      {:else}
        <p><span class="ok" aria-hidden="true">●</span> No alarms are active.</p>
      {/if}
    {/snippet}
  </Loaded>
</Card>

<style>
  ul {
    display: grid;
    gap: 8px;
  }
</style>
