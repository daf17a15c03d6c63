<!-- One session, or a lease that has no client: its owner, and everything attached to it. -->
<script lang="ts">
  import { hasCode } from "coordinator-sdk/connection";
  import type { LeaseInfo, SessionInfo } from "coordinator-sdk/protocol";

  import { decoded, shown, toBase64 } from "../../lib/bytes";
  import { count, plural, process, span } from "../../lib/format";
  import { partsOf } from "../../lib/keynames";
  import { cluster } from "../../state/cluster.svelte";
  import { panelOf } from "../../state/panels";
  import { href, hrefIn, place } from "../../state/place.svelte";
  import { resource } from "../../state/resource.svelte";
  import { session } from "../../state/session.svelte";
  import { ask } from "../../ui/ask";
  import Card from "../../ui/Card.svelte";
  import Empty from "../../ui/Empty.svelte";
  import Head from "../../ui/Head.svelte";
  import Loaded from "../../ui/Loaded.svelte";
  import Since from "../../ui/Since.svelte";
  import { awaitedBy, heldBy } from "./objects";
  import Time from "./Time.svelte";

  let { name: id }: { name: string } = $props();

  const LINKS_SHOWN = 200;

  interface Link {
    name: string;
    path: string | undefined;
  }

  interface SessionOrLease {
    session: SessionInfo | null;
    lease: LeaseInfo | null;
  }

  const answer = resource<SessionOrLease>({
    key: () => id,
    isLiveOnly: true,
    ask: async () => {
      try {
        return { session: await cluster.client.call("sessions.get", { session: id }), lease: null };
      } catch (error) {
        if (!hasCode(error, "session_not_found")) throw error;
        const lease = await cluster.client.call("leases.ttl", { lease: id, keys: true });
        return { session: null, lease: lease.remaining_ms < 0 ? null : lease };
      }
    },
    everyMs: 1_000,
  });
  const info = $derived(answer.value?.session);
  const lease = $derived(answer.value?.lease);
  /** The last answer that had a session or a lease, which still names it after its end. */
  let known = $state.raw<SessionOrLease>();
  $effect.pre(() => {
    if (info || lease || !answer.value) known = answer.value;
  });
  const held = $derived(info ? heldBy(info) : []);
  const keys = $derived(
    (lease?.keys ?? [])
      .map((key) => decoded(key, lease?.keys_encoding))
      .map((key) => ({ name: shown(key), path: href("keys", partsOf(toBase64(key))) })),
  );
  const mayEnd = $derived(session.mayChange(info ? "session:operate" : "lease:use"));

  function linkTo(name: string): Link {
    const [domain = "", namespace, ...parts] = name.split("/");
    return { name, path: panelOf(domain) && namespace ? hrefIn(namespace, href(domain, [parts.join("/")])) : undefined };
  }

  function close(info: SessionInfo): void {
    const holds = held.length ? ` Currently held: ${held.slice(0, 10).join(", ")}${held.length > 10 ? " …" : ""}` : "";
    ask({
      title: "Close this session?",
      verb: "Close session",
      name: id,
      text: `This immediately releases everything that ${process(info)} holds in this session. Its locks will pass to the next waiters, its elections will choose new leaders, and its instances will be deregistered. The process itself will keep running.${holds}`,
      act: (client) => client.call("sessions.close", { session: id }).then(() => `The session of ${process(info)} was closed.`),
    });
  }

  function revoke(): void {
    ask({
      title: "Revoke this lease?",
      verb: "Revoke lease",
      name: id,
      text: `This immediately deletes the lease and its ${plural(keys.length, "attached key")}.`,
      act: (client) => client.call("leases.revoke", { lease: id }).then(() => `The lease ${id} was revoked.`),
    });
  }
</script>

<p><a href={place.listHref}>← Sessions and leases</a></p>
<Head title={known?.session ? process(known.session) : id} isName>
  {#snippet summary()}
    {known?.session ? "Session" : known?.lease ? "Lease" : "Session or lease"} <code>{id}</code>{#if info?.actor}{" "}of user
      <strong>{info.actor}</strong>{/if}
  {/snippet}
  {#snippet actions()}
    {#if mayEnd && (info || lease)}
      <button type="button" class="danger" onclick={() => (info ? close(info) : revoke())}>
        {info ? "Close session…" : "Revoke lease…"}
      </button>
    {/if}
  {/snippet}
</Head>
<Card>
  <Loaded of={answer}>
    {#if info || lease}
      {@const { remaining_ms, ttl_ms } = (info ?? lease)!}
      <div class="stack">
        <Time leftMs={remaining_ms} ttlMs={ttl_ms} />
        <p class="dim">
          The TTL is {span(ttl_ms)}.
          {#if info}The session was opened <Since ms={info.opened_ms} /> ago.{/if}
          {#each Object.entries(info?.metadata ?? {}) as [name, value] (name)}
            <span class="tag">{name}={value}</span>{" "}
          {/each}
        </p>
        {#if info}
          {@render list("Holds", held.map(linkTo))}
          {@render list("Waits for", awaitedBy(info).map(linkTo))}
        {:else}
          {@render list("Attached keys", keys)}
        {/if}
      </div>
    {:else}
      <Empty>This session or lease no longer exists. Everything attached to it was released or deleted.</Empty>
    {/if}
  </Loaded>
</Card>

{#snippet list(title: string, links: Link[])}
  <h2>{title}</h2>
  <ul aria-label={title}>
    {#each links.slice(0, LINKS_SHOWN) as { name, path } (path ?? name)}
      <li><svelte:element this={path ? "a" : "span"} class="name" href={path}>{name}</svelte:element></li>
    {:else}
      <li class="dim">None</li>
    {/each}
    {#if links.length > LINKS_SHOWN}<li class="dim">and {count(links.length - LINKS_SHOWN)} more</li>{/if}
  </ul>
{/snippet}

<style>
  ul {
    padding-left: 18px;
    list-style: disc;
  }
</style>
