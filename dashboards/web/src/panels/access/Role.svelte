<script lang="ts">
  import type { DomainPermission, KeyPermission } from "coordinator-sdk/protocol";

  import { Attempt } from "../../state/attempt.svelte";
  import { cluster } from "../../state/cluster.svelte";
  import { href, place } from "../../state/place.svelte";
  import { read } from "../../state/resource.svelte";
  import { session } from "../../state/session.svelte";
  import Card from "../../ui/Card.svelte";
  import Confirm from "../../ui/Confirm.svelte";
  import Head from "../../ui/Head.svelte";
  import Loaded from "../../ui/Loaded.svelte";
  import Grant from "./Grant.svelte";
  import { ACCESS, rangeOf } from "./rights";

  let { name }: { name: string } = $props();

  const role = read("roles.get", () => ({ role: name }), { everyMs: 3_000 });
  let dialog = $state<"" | "delete" | "grant">("");
  const attempt = new Attempt();
  const isRoot = $derived(name === "root");
  const may = $derived(!place.isPast && !isRoot && session.may("auth:admin"));

  async function revoke(right: { key?: KeyPermission; domain?: DomainPermission }): Promise<void> {
    await attempt.run(() => cluster.client.call("roles.revoke", { role: name, ...right }));
    role.reload();
  }
</script>

<p><a href={href("access")}>← Access</a></p>
<Head title={name} isName>
  {#snippet summary()}Role{isRoot ? ": may do everything" : ""}{/snippet}
  {#snippet actions()}
    {#if may && role.value}
      <button type="button" onclick={() => (dialog = "grant")}>Give a right…</button>
      <button type="button" class="danger" onclick={() => (dialog = "delete")}>Delete…</button>
    {/if}
  {/snippet}
</Head>
<Card title="Rights">
  {#if attempt.problem}<p class="bad" role="alert">{attempt.problem}</p>{/if}
  <Loaded of={role}>
    {#snippet children(info)}
      <table class="narrow">
        <thead>
          <tr><th>May</th><th>Namespace</th><th>What</th><th><span class="visually-hidden">Actions</span></th></tr>
        </thead>
        <tbody>
          {#each info.keys as right, at (at)}
            <tr>
              <td data-label="May">{ACCESS[right.access]} keys</td>
              <td data-label="Namespace" class="dim">–</td>
              <td data-label="What" class="name">{rangeOf(right)}</td>
              <td data-label="">
                {#if may}<button type="button" class="small" onclick={() => revoke({ key: right })}>Take away</button>{/if}
              </td>
            </tr>
          {/each}
          {#each info.domains as right, at (at)}
            <tr>
              <td data-label="May"><code>{right.action}</code></td>
              <td data-label="Namespace" class="name">{right.namespace}</td>
              <td data-label="What" class="name">{right.name}</td>
              <td data-label="">
                {#if may}<button type="button" class="small" onclick={() => revoke({ domain: right })}>Take away</button>{/if}
              </td>
            </tr>
          {/each}
        </tbody>
      </table>
      {#if !info.keys.length && !info.domains.length}<p class="dim">None yet: it allows nothing.</p>{/if}
    {/snippet}
  </Loaded>
</Card>
{#if dialog === "grant"}
  <Grant role={name} close={() => ((dialog = ""), role.reload())} />
{:else if dialog === "delete"}
  <Confirm
    title="Delete the role {name}?"
    verb="Delete role"
    {name}
    act={async () => {
      await cluster.client.call("roles.delete", { role: name });
      place.go("access");
    }}
    close={() => (dialog = "")}
  >
    <p>Whoever has it loses it at once; streams that only it allowed end.</p>
  </Confirm>
{/if}
