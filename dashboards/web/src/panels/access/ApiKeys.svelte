<script lang="ts">
  import type { ApiKeyInfo } from "coordinator-sdk/protocol";

  import { moment } from "../../lib/format";
  import { cluster } from "../../state/cluster.svelte";
  import { href, place } from "../../state/place.svelte";
  import { read } from "../../state/resource.svelte";
  import { session } from "../../state/session.svelte";
  import { ticking } from "../../state/ticking.svelte";
  import Card from "../../ui/Card.svelte";
  import Confirm from "../../ui/Confirm.svelte";
  import Empty from "../../ui/Empty.svelte";
  import Loaded from "../../ui/Loaded.svelte";
  import NewApiKey from "./NewApiKey.svelte";

  /** Show the keys of one user; empty for all users. */
  let { user = "" }: { user?: string } = $props();

  const answer = read("api_keys.list", () => ({ user }), { everyMs: 3_000 });
  let isMaking = $state(false);
  let revoked = $state.raw<ApiKeyInfo | null>(null);
  const may = $derived(!place.isPast && session.may("auth:admin"));
</script>

<Card title="API keys">
  {#snippet aside()}
    {#if may && user}<button type="button" class="small" onclick={() => (isMaking = true)}>New API key…</button>{/if}
  {/snippet}
  <Loaded of={answer}>
    {#snippet children({ keys })}
      {#if keys.length}
        <table class="narrow">
          <thead>
            <tr>
              <th>Label</th><th>Key</th><th>User</th><th>Limited to</th><th>Expires</th>
              <th><span class="visually-hidden">Actions</span></th>
            </tr>
          </thead>
          <tbody>
            {#each keys as apiKey (apiKey.key)}
              {@const isOver = apiKey.expires_ms > 0 && apiKey.expires_ms < ticking.now}
              <tr>
                <td data-label="Label">{apiKey.label || "–"}</td>
                <td data-label="Key" class="mono small">{apiKey.key}</td>
                <td data-label="User"><a class="name" href={href("access", ["user", apiKey.user])}>{apiKey.user}</a></td>
                <td data-label="Limited to">{apiKey.role || "all its roles"}</td>
                <td data-label="Expires" class:bad={isOver}>
                  {apiKey.expires_ms ? moment(apiKey.expires_ms) : "never"}{isOver ? ", is over" : ""}
                </td>
                <td data-label="">
                  {#if may}
                    <button type="button" class="small danger" onclick={() => (revoked = apiKey)}>
                      Revoke…<span class="visually-hidden"> {apiKey.label || apiKey.key}</span>
                    </button>
                  {/if}
                </td>
              </tr>
            {/each}
          </tbody>
        </table>
      {:else}
        <Empty command={user && `coordctl api-key create ${user}`}>
          There is no API key.{user ? "" : " The page of a user makes one."}
        </Empty>
      {/if}
    {/snippet}
  </Loaded>
</Card>
{#if isMaking}<NewApiKey {user} close={() => ((isMaking = false), answer.reload())} />{/if}
{#if revoked}
  <Confirm
    title="Revoke this API key?"
    verb="Revoke key"
    name={revoked.key}
    act={async () => {
      await cluster.client.call("api_keys.revoke", { key: revoked!.key });
      answer.reload();
    }}
    close={() => (revoked = null)}
  >
    <p>
      It is void at once, and streams that were opened with it end. Whatever uses it must get another:
      {revoked.label || "it has no label"}.
    </p>
  </Confirm>
{/if}
