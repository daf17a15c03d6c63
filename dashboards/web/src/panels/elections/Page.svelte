<script lang="ts">
  import type { ElectionInfo, ElectionLeader } from "coordinator-sdk/protocol";

  import { abridged, bytesOf } from "../../lib/bytes";
  import { EXAMPLE } from "../../lib/example";
  import type { Kind } from "../../lib/grants";
  import { plural } from "../../lib/format";
  import { fullName, holderName, ownerNote } from "../../lib/holders";
  import { place } from "../../state/place.svelte";
  import { withVanishedElections, type Listed } from "../../state/vanished.svelte";
  import Grants from "../../ui/Grants.svelte";
  import Loss, { lossText } from "../../ui/Loss.svelte";
  import type { Column } from "../../ui/table";

  const VALUE_MAX = 400;

  const ELECTIONS: Kind<ElectionInfo, ElectionLeader> = {
    domain: "elections",
    grantOf: ({ name, leader, candidates, waiting }) => ({ name, holder: leader, queue: candidates, waiting }),
    withVanished: withVanishedElections,
    noun: "election",
    about: (led, standing) =>
      `${plural(led, "election")} with a leader, ${plural(standing, "candidate")} waiting.`,
    none: "No elections have a leader",
    free: "has no leader",
    command: `coordctl elect ${EXAMPLE} host-1`,
    token: "Fencing token",
    line: "Leader and candidates",
    holder: "Leader",
    mark: "◆",
    held: "Leading for",
    nobody: "No other candidates",
    changes: "Leader history",
    permission: "election:operate",
    verb: "Remove leader",
    question: "Remove the leader of",
    hasReason: false,
    end: (client, name, { ticket }) =>
      client.call("elections.cancel", { namespace: place.namespace, name, ticket }).then(({ done }) => done),
  };

  const COLUMNS: Column<Listed<ElectionInfo>>[] = [
    {
      title: "Leader",
      value: leaderText,
      text: (election) => (election.loss ? lossText(election.loss) : leaderText(election)),
      cell: leadership,
      note: ({ leader, loss }) => (leader ? ownerNote(leader) : loss ? `Last leader: ${loss.last}` : ""),
    },
    { title: "Leading for", kind: "age", width: 110, value: ({ leader }) => leader?.since_ms, isLasting: true, isOptional: true },
    { title: "Candidates", kind: "number", width: 110, value: ({ waiting }) => waiting, isOptional: true },
    { title: "Fencing token", kind: "number", width: 170, value: ({ leader }) => leader?.token, text: ({ leader }) => String(leader?.token ?? "–"), isOptional: true },
    { title: "Value", kind: "name", value: ({ leader }) => (leader ? valueOf(leader) : ""), isOptional: true },
  ];

  function leaderText({ leader }: ElectionInfo): string {
    return leader ? holderName(leader) : "No leader";
  }

  function valueOf(leader: ElectionLeader): string {
    return abridged(bytesOf(leader, "value"), VALUE_MAX);
  }
</script>

{#snippet leadership(election: Listed<ElectionInfo>)}
  {#if election.loss}<Loss loss={election.loss} />{:else}<span class="name">{leaderText(election)}</span>{/if}
{/snippet}

<Grants kind={ELECTIONS} columns={COLUMNS}>
  {#snippet details(leader)}
    {#if leader.value}
      <span class="small">Value: <span class="name verbatim">{valueOf(leader)}</span></span>
    {/if}
  {/snippet}
  {#snippet loss(leader, next)}
    This ends the term of <strong class="name">{fullName(leader)}</strong>.
    {#if next}
      <strong class="name">{fullName(next)}</strong> will become the leader.
    {:else}
      There are no other candidates, so the election will have no leader.
    {/if}
    The former leader will be notified and can campaign again.
  {/snippet}
</Grants>
