<script lang="ts">
  import type { GroupInfo, GroupPlace } from "coordinator-sdk/protocol";

  import { EXAMPLE } from "../../lib/example";
  import type { Grant, Kind } from "../../lib/grants";
  import { count, plural } from "../../lib/format";
  import { fullName } from "../../lib/holders";
  import { place } from "../../state/place.svelte";
  import Grants from "../../ui/Grants.svelte";
  import type { Column } from "../../ui/table";

  interface Participant extends GroupPlace {
    /** Its state at the current barrier; empty if there is none. */
    barrier: string;
  }

  function grantOf({ name, size, members, reserve, arrived, barrier, places }: GroupInfo): Grant<Participant> {
    const holders = places
      .filter(({ rank }) => rank >= 0)
      .map((participant) => ({
        ...participant,
        barrier: !arrived ? "" : `${participant.has_arrived ? "waiting at" : "has not reached"} barrier ${barrier}`,
      }));
    const shared = { limit: size || members, taken: members, holders };
    const queue = places
      .filter(({ rank }) => rank < 0)
      .map((participant) => ({ ...participant, timeout_ms: null }));
    return { name, holder: null, shared, queue, waiting: reserve };
  }

  const GROUPS: Kind<GroupInfo, Participant> = {
    domain: "groups",
    grantOf,
    noun: "group",
    about: (groups) => `${plural(groups, "group")}.`,
    none: "No groups have participants",
    free: "has no participants",
    command: `async with client.groups.join("${EXAMPLE}") as participant: ...`,
    token: "Participants",
    line: "Active and reserve participants",
    holder: "Participant",
    held: "Active for",
    waiting: "In reserve for",
    nobody: "No participants in reserve",
    changes: "Participant history",
    permission: "lock:force-release",
    verb: "Remove participant",
    question: "Remove a participant from",
    hasReason: true,
    end: (client, name, { ticket }, reason) =>
      client.call("groups.remove", { namespace: place.namespace, name, ticket, reason }).then(({ changed }) => changed),
  };

  const COLUMNS: Column<GroupInfo>[] = [
    {
      title: "Participants",
      kind: "number",
      width: 120,
      value: ({ members }) => members,
      text: ({ members, size }) => `${count(members)}${size ? ` of ${count(size)}` : ""}`,
    },
    {
      title: "Current barrier",
      kind: "name",
      value: ({ arrived, barrier }) => (arrived ? barrier : ""),
      note: ({ arrived, members }) => (arrived ? `${count(arrived)} of ${count(members)} arrived` : ""),
      isOptional: true,
    },
    { title: "Generation", kind: "number", width: 120, value: ({ generation }) => generation || undefined, isOptional: true },
  ];
</script>

<Grants kind={GROUPS} columns={COLUMNS}>
  {#snippet details(participant)}
    <span class="small">
      Rank <span class="mono">{count(participant.rank)}</span>
      {#if participant.barrier}· {participant.barrier}{/if}
      {#if participant.reason}· {participant.reason}{/if}
    </span>
  {/snippet}
  {#snippet loss(participant)}
    <strong class="name">{fullName(participant)}</strong> will lose rank
    {count(participant.rank)}. The other participants will be notified, and the first participant in reserve,
    if there is one, will take over the rank.
  {/snippet}
</Grants>
