<script lang="ts">
  import type { MemberInfo } from "coordinator-sdk/protocol";

  import type { Confirmed } from "../../lib/destructive";
  import { count, inOrder, plural } from "../../lib/format";
  import { isReached, logSystem } from "../../lib/standing";
  import { requireEffect } from "../../state/change.svelte";
  import { cluster } from "../../state/cluster.svelte";
  import { dialog } from "../../state/dialog.svelte";
  import { health } from "../../state/health.svelte";
  import { read } from "../../state/resource.svelte";
  import { session } from "../../state/session.svelte";
  import { ask } from "../../ui/ask";
  import Card from "../../ui/Card.svelte";
  import Loaded from "../../ui/Loaded.svelte";
  import Add from "./Add.svelte";

  /** Reload when the term or the number of members changes, and not with every sample. */
  const generation = $derived(`${cluster.sample?.term} ${cluster.sample?.members.length}`);
  const members = read("cluster.members", undefined, {
    key: () => generation,
    everyMs: 3_000,
  });
  const system = $derived(cluster.sample ? logSystem(cluster.sample) : "");
  /** Replicas of a shared log come and go by themselves. */
  const mayChange = $derived(!system && session.mayChange("cluster:admin"));
  const voters = $derived((members.value?.members ?? []).filter((member) => !member.is_learner).length);

  const standings = $derived(cluster.sample?.members ?? []);
  /** The newest format that any member knows; members below it hold the cluster back. */
  const newest = $derived(Math.max(1, ...standings.map(({ status }) => status?.reads_format ?? 1)));

  function named(member: MemberInfo): string {
    return member.name || member.member;
  }

  function quorum(number: number): number {
    return Math.floor(number / 2) + 1;
  }

  function confirm(member: MemberInfo, verb: string, text: string, act: (client: Confirmed) => Promise<string>): void {
    const title = `${verb}${verb.includes(" ") ? " to" : ""} member “${named(member)}”?`;
    ask({ title, verb, text, name: named(member), isDanger: verb === "Remove", act: (client) => act(client).finally(members.reload) });
  }

  function promote(member: MemberInfo): void {
    const text = `The learner will become a voter, and a quorum will then require ${count(quorum(voters + 1))} of ${count(voters + 1)} voters. The promotion will be rejected if the learner has not caught up.`;
    confirm(member, "Promote", text, async (client) => {
      await client.call("members.promote", { member: member.member });
      return `Member ${named(member)} was promoted.`;
    });
  }

  function makeLeader(member: MemberInfo): void {
    const text = `The leader will pause writes until member ${named(member)} has caught up, and then transfer leadership. Writes will be delayed briefly, but none will be lost.`;
    confirm(member, "Transfer leadership", text, async (client) => {
      const { former, leader } = await client.call("cluster.move_leader", { member: member.member });
      requireEffect(former !== leader, `member ${named(member)} is already the leader`);
      return `Member ${named(member)} has become the leader.`;
    });
  }

  function remove(member: MemberInfo): void {
    const left = voters > 1 ? `A quorum will then require ${count(quorum(voters - 1))} of ${plural(voters - 1, "voter")}.` : "This member is the only voter.";
    const text = `The member will be removed permanently. Its process will stop, and its ID cannot be reused. To reuse the machine, add it as a new member with an empty data directory. ${member.is_learner ? "" : left}`;
    confirm(member, "Remove", text, async (client) => {
      await client.call("members.remove", { member: member.member });
      return `Member ${named(member)} was removed.`;
    });
  }
</script>

<Card title="Members">
  {#snippet aside()}
    {#if system}{plural(voters, "replica")} on {system}{:else}{plural(voters, "voter")}, quorum of {quorum(voters)}{/if}
    {#if mayChange}
      <button type="button" class="small" onclick={() => dialog.open(Add, { voters, done: members.reload })}>Add member…</button>
    {/if}
  {/snippet}
  <Loaded of={members}>
    {#snippet children({ members: all })}
      <table class="narrow">
        <thead>
          <tr>
            <th>Member</th><th>Role</th><th>Version</th><th>Peer URLs</th><th>Client URLs</th>
            <th><span class="visually-hidden">Actions</span></th>
          </tr>
        </thead>
        <tbody>
          {#each all.toSorted((a, b) => inOrder(a.name, b.name)) as member (member.member)}
            {@const leads = member.member === cluster.sample?.leader}
            {@const standing = standings.find((other) => other.member.member === member.member)}
            {@const answers = !!standing && isReached(standing)}
            {@const status = standing?.status}
            <tr data-member={member.name}>
              <td data-label="Member">
                <span><strong class="name">{named(member)}</strong> <span class="small dim mono">{member.member}</span></span>
              </td>
              <td data-label="Role">
                {#if leads}<span class="accent"><span aria-hidden="true">◆</span> {system ? "active" : "leader"}</span>
                {:else if !member.is_started}not started yet
                {:else if member.is_learner}learner{member.promote_when_ready ? ", will be promoted when ready" : ""}
                {:else}{system ? "replica" : "voter"}{/if}
                {#if standing && member.is_started && !answers}
                  <span class="bad"><span aria-hidden="true">✕</span> unreachable</span>
                {:else if health.notServing.includes(member.member)}
                  <span class="bad"><span aria-hidden="true">✕</span> not serving</span>
                {/if}
              </td>
              <td data-label="Version" data-fact="release">
                {#if status}
                  {status.version}
                  <span class="small" class:warn={status.reads_format < newest} class:dim={status.reads_format >= newest}>
                    format {status.reads_format}{status.reads_format < newest ? ", upgrade needed" : ""}
                  </span>
                {:else}–{/if}
              </td>
              <td data-label="Peer URLs" class="small mono">{member.peer_urls.join(" ")}</td>
              <td data-label="Client URLs" class="small mono">{member.client_urls.join(" ") || "–"}</td>
              <td data-label="">
                {#if mayChange}
                  <span class="row acts">
                    {#if member.is_learner}
                      <button type="button" class="small" onclick={() => promote(member)}>
                        Promote…
                      </button>
                    {:else if !leads && answers && cluster.hasLeader}
                      <button type="button" class="small" onclick={() => makeLeader(member)}>
                        Make leader…
                      </button>
                    {/if}
                    <button type="button" class="small danger" onclick={() => remove(member)}>
                      Remove…
                    </button>
                  </span>
                {/if}
              </td>
            </tr>
          {/each}
        </tbody>
      </table>
    {/snippet}
  </Loaded>
</Card>

<style>
  @media (min-width: 641px) {
    .acts {
      justify-content: flex-end;
    }
  }
</style>
