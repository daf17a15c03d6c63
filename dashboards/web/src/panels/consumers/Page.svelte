<script lang="ts">
  import type { ConsumerGroupInfo } from "coordinator-sdk/protocol";

  import { EXAMPLE } from "../../lib/example";
  import { records } from "../../lib/systemkey";
  import { plural } from "../../lib/format";
  import { cluster } from "../../state/cluster.svelte";
  import { health } from "../../state/health.svelte";
  import { place } from "../../state/place.svelte";
  import { readListing } from "../../state/listing.svelte";
  import { read, resource } from "../../state/resource.svelte";
  import Listing from "../../ui/Listing.svelte";
  import { matching } from "../../ui/matching";
  import { badgesOf } from "../../ui/problems";
  import type { Column } from "../../ui/table";
  import { backlogOf, describeBacklog, POLL_MS } from "./backlog";
  import Group from "./Group.svelte";

  /** Each group's backlog costs a request, so only this many are loaded. */
  const GROUPS_COUNTED = 50;
  const TOPICS_COUNTED = 50;

  // Consumer groups are stored in the topics domain.
  const scopes = () => ["group", "batch"].map((kind) => records(place.namespace, "topics", kind));
  // A group's own page loads only that group. It polls, because retention makes a group miss messages without changing it.
  const one = read("consumers.list", () => ({ prefix: place.name, limit: 1 }), { scopes, everyMs: POLL_MS, isWanted: () => Boolean(place.name) });
  const all = readListing("consumers.list", { scopes, isWanted: () => !place.name });
  const answer = $derived(place.name ? one : all);
  const groups = $derived(answer.value?.groups ?? []);
  const dead = $derived(groups.reduce((sum, group) => sum + group.dead, 0));
  health.hideResolved(["dead_letters"], ({ name }) => groups.some((group) => group.name === name && !group.dead));
  const listed = $derived(place.name || place.isPast ? [] : groups);
  /** These get their backlogs first. The choice must not depend on the backlogs themselves. */
  const preferred = $derived.by((): readonly ConsumerGroupInfo[] =>
    matching(listed, COLUMNS.filter(({ title }) => title !== "Backlog"), ({ name }) => [name, ...badgesOf("consumers", name)]),
  );
  /** A text, so that a reloaded list with the same names does not reload the backlogs. */
  const counted = $derived(
    JSON.stringify([...new Set([...preferred, ...listed])].slice(0, GROUPS_COUNTED).map(({ name }) => name).sort()),
  );
  const backlogs = resource({
    key: () => counted,
    ask: async () => {
      const requests = (JSON.parse(counted) as string[]).map(async (name) => {
        const request = { namespace: place.namespace, name, limit: TOPICS_COUNTED };
        // A group that was just deleted must not hide the backlogs of the others.
        return [name, await cluster.client.call("consumers.positions", request).catch(() => undefined)] as const;
      });
      return new Map(await Promise.all(requests));
    },
    everyMs: 5_000,
    isLiveOnly: true,
  });

  const COLUMNS: Column<ConsumerGroupInfo>[] = [
    { title: "Topics", kind: "name", value: ({ pattern, patterns }) => patterns.join(", ") || pattern, isOptional: true },
    {
      title: "Backlog",
      kind: "number",
      width: 100,
      value: (group) => withBacklog(group, backlogOf),
      text: (group) => withBacklog(group, describeBacklog) ?? "–",
    },
    { title: "In flight", kind: "number", width: 95, value: ({ under_way }) => under_way, isOptional: true },
    { title: "Awaiting retry", kind: "number", width: 125, value: ({ waiting }) => waiting, isOptional: true },
    {
      title: "Dead letters",
      kind: "number",
      width: 115,
      value: ({ dead }) => dead,
      tone: ({ dead }) => (dead ? "bad" : ""),
      isOptional: true,
    },
  ];

  function withBacklog<T>(group: ConsumerGroupInfo, use: (...args: Parameters<typeof backlogOf>) => T): T | undefined {
    const positions = backlogs.value?.get(group.name);
    return positions && use(group, positions);
  }
</script>

<Listing
  domain="consumers"
  of={answer}
  items={groups}
  columns={COLUMNS}
  noun="consumer group"
  about="{plural(groups.length, 'consumer group')}{dead ? `, ${plural(dead, 'dead letter')}` : ''}."
  none="There are no consumer groups"
  command="coordctl consumer run {EXAMPLE} {EXAMPLE} -- cat"
>
  {#snippet detail(group)}<Group {group} />{/snippet}
</Listing>
{#if preferred.length > GROUPS_COUNTED}
  <p class="small dim">
    The backlog is shown and sorted only for the first {GROUPS_COUNTED} groups by name. Use the filter to see other groups.
  </p>
{/if}
