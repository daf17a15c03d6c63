<script lang="ts">
  import type { ApiKeyInfo } from "coordinator-sdk/protocol";

  import { shellWord } from "../../lib/format";
  import { dialog } from "../../state/dialog.svelte";
  import { href } from "../../state/place.svelte";
  import { read } from "../../state/resource.svelte";
  import { session } from "../../state/session.svelte";
  import { ticking } from "../../state/ticking.svelte";
  import { moment } from "../../state/times.svelte";
  import { ask } from "../../ui/ask";
  import Card from "../../ui/Card.svelte";
  import Empty from "../../ui/Empty.svelte";
  import Loaded from "../../ui/Loaded.svelte";
  import type { Column } from "../../ui/table";
  import Table from "../../ui/Table.svelte";
  import NewApiKey from "./NewApiKey.svelte";

  /** Show the keys of one user; empty for all users. */
  let { user = "" }: { user?: string } = $props();

  const answer = read("api_keys.list", () => ({ user }), { everyMs: 3_000 });
  const may = $derived(session.mayChange("auth:admin"));

  const COLUMNS: Column<ApiKeyInfo>[] = [
    { title: "Label", value: ({ label }) => label },
    { title: "Key", kind: "name", value: ({ key }) => key },
    { title: "User", value: ({ user }) => user, cell: owner },
    { title: "Role", value: ({ role }) => role || "All of the user's roles" },
    {
      title: "Expires",
      width: 180,
      value: ({ expires_ms }) => expires_ms || undefined,
      text: ({ expires_ms }) => (expires_ms ? moment(expires_ms) : "Never"),
      note: (apiKey) => (isExpired(apiKey) ? "Expired" : ""),
      tone: (apiKey) => (isExpired(apiKey) ? "bad" : ""),
    },
    { title: "Actions", width: 100, cell: actions, isTitleHidden: true },
  ];

  function isExpired({ expires_ms }: ApiKeyInfo): boolean {
    return expires_ms > 0 && expires_ms < ticking.now;
  }

  function revoke({ key, label }: ApiKeyInfo): void {
    ask({
      title: "Revoke this API key?",
      verb: "Revoke key",
      name: key,
      text: `The key${label && ` “${label}”`} will stop working immediately, and its open streams will be closed. Programs that use it will need a new key.`,
      act: async (client) => {
        await client.call("api_keys.revoke", { key });
        answer.reload();
        return `The API key ${key} was revoked.`;
      },
    });
  }
</script>

{#snippet owner({ user }: ApiKeyInfo)}<a class="name" href={href("access", ["user", user])}>{user}</a>{/snippet}
{#snippet actions(apiKey: ApiKeyInfo)}
  {#if may}
    <button type="button" class="small danger" onclick={() => revoke(apiKey)}>
      Revoke…<span class="visually-hidden"> {apiKey.label || apiKey.key}</span>
    </button>
  {/if}
{/snippet}

<Card title="API keys">
  {#snippet aside()}
    {#if may && user}
      <button type="button" class="small" onclick={() => dialog.open(NewApiKey, { user, done: answer.reload })}>New API key…</button>
    {/if}
  {/snippet}
  <Loaded of={answer}>
    {#snippet children({ keys })}
      {#if keys.length}
        <Table items={keys} columns={COLUMNS} keyOf={({ key }) => key} label="API keys" noun="key" />
      {:else}
        <Empty command={user && `coordctl api-key create ${shellWord(user)}`} lead="Create one with the permissions of “{user}”:">
          There are no API keys.{user ? "" : " Select a user to create one."}
        </Empty>
      {/if}
    {/snippet}
  </Loaded>
</Card>
