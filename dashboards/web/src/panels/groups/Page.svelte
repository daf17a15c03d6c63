<script lang="ts">
  import type { GroupInfo, GroupPlace } from "coordinator-sdk/protocol";

  import type { Grant, Kind } from "../../lib/grants";
  import { count, plural, process } from "../../lib/format";
  import { cluster } from "../../state/cluster.svelte";
  import { place } from "../../state/place.svelte";
  import Grants from "../../ui/Grants.svelte";

  interface Member extends GroupPlace {
    /** Whether it is at the barrier, while others are. */
    barrier: string;
  }

  function grantOf({ name, size, members, reserve, arrived, barrier, places }: GroupInfo): Grant<Member> {
    const holders = places
      .filter(({ rank }) => rank >= 0)
      .map((member) => ({
        ...member,
        barrier: !arrived ? "" : `${member.has_arrived ? "waits" : "missing"} at barrier ${barrier}`,
      }));
    const shared = { limit: size || members, taken: members, holders };
    const queue = places
      .filter(({ rank }) => rank < 0)
      .map((member) => ({ ...member, timeout_ms: null }));
    return { name, holder: null, shared, queue, waiting: reserve };
  }

  const GROUPS: Kind<GroupInfo, Member> = {
    domain: "groups",
    grantOf,
    noun: "group",
    about: (groups) => `${plural(groups, "group")}.`,
    filter: "name",
    none: "No group has members",
    noneFits: "No group",
    command: 'async with client.groups.join("training") as member: ...',
    token: "members",
    line: "Members and reserve",
    holder: "Member",
    held: "there for",
    waiting: "in reserve for",
    nobody: "Nobody is in reserve",
    changes: "Members that came and went",
    permission: "lock:force-release",
    verb: "Remove member",
    question: "Remove a member of",
    hasReason: true,
    end: (name, { ticket }, reason) =>
      cluster.client.call("groups.remove", { namespace: place.namespace, name, ticket, reason }),
  };
</script>

<Grants kind={GROUPS}>
  {#snippet details(member)}
    <span class="small">
      rank <span class="mono">{count(member.rank)}</span>
      {#if member.barrier}· {member.barrier}{/if}
      {#if member.reason}· {member.reason}{/if}
    </span>
  {/snippet}
  {#snippet loss(member)}
    This takes rank {count(member.rank)} from <strong class="name">{member.owner}</strong>
    ({process(member)}). The others are told, and go on without it or with the next in reserve;
  {/snippet}
</Grants>
