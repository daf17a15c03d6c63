<!-- All schedules of the namespace, each with its latest run. -->
<script lang="ts">
  import type { ScheduleInfo } from "coordinator-sdk/protocol";

  import { EXAMPLE } from "../../lib/example";
  import { count, plural } from "../../lib/format";
  import { readListing } from "../../state/listing.svelte";
  import { ticking } from "../../state/ticking.svelte";
  import Listing from "../../ui/Listing.svelte";
  import type { Column } from "../../ui/table";
  import { next, tone } from "./schedules";

  const answer = readListing("schedules.list");
  const schedules = $derived(answer.value?.schedules ?? []);
  const idle = $derived(
    schedules.filter(({ ready, runs }) => !ready && runs.at(-1)?.state !== "running").length,
  );

  const COLUMNS: Column<ScheduleInfo>[] = [
    {
      title: "Last run",
      width: 95,
      value: ({ runs }) => runs.at(-1)?.state,
      tone: ({ runs }) => tone(runs.at(-1)?.state ?? ""),
    },
    {
      title: "Next run",
      width: 105,
      value: ({ paused, next_ms }) => (paused ? undefined : next_ms),
      text: (schedule) => next(schedule, ticking.now),
    },
    { title: "Schedule", kind: "name", width: 170, value: ({ every }) => every, isOptional: true },
    { title: "Ready workers", kind: "number", width: 130, value: ({ ready }) => ready, isOptional: true },
  ];
</script>

<Listing
  domain="schedules"
  of={answer}
  items={schedules}
  columns={COLUMNS}
  noun="schedule"
  about="{plural(schedules.length, 'schedule')}{idle ? `, ${count(idle)} without a worker` : ''}."
  none="There are no schedules"
  command={`@client.schedules.every("0 3 * * *", "${EXAMPLE}")`}
/>
