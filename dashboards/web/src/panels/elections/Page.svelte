<script lang="ts">
  import type { ElectionInfo, ElectionLeader } from "coordinator-sdk/protocol";

  import { bytesOf, shown } from "../../lib/bytes";
  import type { Kind } from "../../lib/grants";
  import { count, plural, process } from "../../lib/format";
  import { cluster } from "../../state/cluster.svelte";
  import { place } from "../../state/place.svelte";
  import Grants from "../../ui/Grants.svelte";

  const VALUE_MAX = 400;

  const ELECTIONS: Kind<ElectionInfo, ElectionLeader> = {
    domain: "elections",
    grantOf: ({ name, leader, candidates, waiting }) => ({ name, holder: leader, queue: candidates, waiting }),
    noun: "election",
    about: (led, standing) =>
      `${count(led)} with a leader, ${plural(standing, "candidate")} behind them.`,
    filter: "name or leader",
    none: "No election has a leader",
    noneFits: "No election that has a leader",
    command: "coordctl elect scheduler host-1",
    token: "term token",
    line: "Leader and candidates",
    holder: "Leader",
    mark: "◆",
    held: "for",
    waiting: "standing for",
    nobody: "No other candidate",
    changes: "Who has led",
    permission: "election:operate",
    verb: "Depose leader",
    question: "Depose the leader of",
    hasReason: false,
    end: (name, { ticket }) =>
      cluster.client.call("elections.cancel", { namespace: place.namespace, name, ticket }),
  };
</script>

<Grants kind={ELECTIONS}>
  {#snippet details(leader)}
    {#if leader.value}
      <span class="small">
        Proclaims
        <span class="name">{shown(bytesOf(leader, "value")).slice(0, VALUE_MAX)}</span>
      </span>
    {/if}
  {/snippet}
  {#snippet loss(leader, next)}
    This ends the term of <strong class="name">{leader.owner}</strong> ({process(leader)}).
    {#if next}
      <strong class="name">{next.owner}</strong> leads from then on.
    {:else}
      Nobody else stands: there will be no leader until somebody does.
    {/if}
    The old leader is told, and may stand again;
  {/snippet}
</Grants>
