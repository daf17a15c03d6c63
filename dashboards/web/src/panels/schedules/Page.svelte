<!-- All schedules of the namespace, each with its running run, or else its last one. -->
<script lang="ts">
  import { count, plural } from "../../lib/format";
  import { href, place } from "../../state/place.svelte";
  import { read } from "../../state/resource.svelte";
  import { ticking } from "../../state/ticking.svelte";
  import Card from "../../ui/Card.svelte";
  import Filter from "../../ui/Filter.svelte";
  import Head from "../../ui/Head.svelte";
  import List from "../../ui/List.svelte";
  import { mood, next } from "./schedules";

  const answer = read("schedules.list");
  const schedules = $derived(answer.value?.schedules ?? []);
  const idle = $derived(
    schedules.filter(({ ready, runs }) => !ready && runs.at(-1)?.state !== "running").length,
  );
</script>

<Head title="Schedules">
  {#snippet summary()}
    {#if answer.value}
      {plural(schedules.length, "schedule")}{#if idle}, {count(idle)} without a worker{/if}.
    {/if}
  {/snippet}
  {#snippet actions()}<Filter label="Filter schedules by name" />{/snippet}
</Head>

<Card>
  <List
    of={answer}
    total={schedules.length}
    items={schedules.filter(({ name }) => name.includes(place.wanted))}
    keyOf={({ name }) => name}
    href={({ name }) => href("schedules", [name])}
    label="Schedules"
    noun="schedule"
    none="There is no schedule in this namespace."
    command={'@client.schedules.every("0 3 * * *", "nightly-report")'}
    rowHeight={40}
    maxHeight={640}
    columns="minmax(0, 1fr) 150px 110px 110px 90px"
    narrow="minmax(0, 1fr) 90px 80px"
    isBroad
  >
    {#snippet head()}
      <span>Schedule</span><span class="wide">Every</span><span>Next</span>
      <span class="wide">Workers</span><span>Last run</span>
    {/snippet}
    {#snippet row(schedule)}
      {@const last = schedule.runs.at(-1)}
      <strong class="name cut">{schedule.name}</strong>
      <span class="mono small cut wide">{schedule.every}</span>
      <span class="cut">{next(schedule, ticking.now)}</span>
      <span class="cut wide">{schedule.ready ? `${count(schedule.ready)} ready` : "none ready"}</span>
      <span class={last ? mood(last.state) : "dim"}>{last?.state ?? "none yet"}</span>
    {/snippet}
  </List>
</Card>
