<!-- Past holders, newest first: how long each grant lasted and how it ended. -->
<script lang="ts">
  import type { GrantDomain, PastGrant } from "coordinator-sdk/protocol";

  import { span } from "../lib/format";
  import { holderName, ownerNote } from "../lib/holders";
  import { read } from "../state/resource.svelte";
  import { ticking } from "../state/ticking.svelte";
  import { day, moment } from "../state/times.svelte";
  import List from "./List.svelte";
  import RevisionButton from "./RevisionButton.svelte";
  import type { Column } from "./table";

  interface Props {
    domain: GrantDomain;
    name: string;
    /** Identifies the holders that the page shows. The history is reloaded when they change. */
    holders: string;
  }

  let { domain, name, holders }: Props = $props();

  const STEP = 20;
  let limit = $state(STEP);
  // These are derived, so that the request is not restarted whenever the page reloads the same object.
  const kind = $derived(domain);
  const subject = $derived(name);
  const history = read("cluster.grants", () => ({ domain: kind, name: subject, limit }), { everyMs: 5_000, follows: () => holders });

  /** When the grant with a token ended; undefined unless it is listed. */
  export function endOf(token: number): number | undefined {
    return history.value?.grants.find((grant) => grant.token === token)?.until_ms;
  }

  /** Highlight the grants that their holders lost. */
  function tone({ ending }: PastGrant): string {
    if (ending === "forced" || ending === "expired" || ending === "failed") return "bad";
    return ending === "replaced" || ending === "closed" ? "warn" : "dim";
  }

  function outcome({ until_ms, ending, by, reason, account }: PastGrant): string {
    if (!until_ms) return "Still active";
    const because = reason ? `: ${reason}` : "";
    const outcomes: Record<string, string> = {
      released: reason ? `Released on request${because}` : "Released",
      forced: `Revoked${by ? ` by ${by}` : ""}${because}`,
      replaced: `Revoked${because}`,
      closed: `Session closed${by ? ` by ${by}` : ""}`,
      expired: "Session expired",
      failed: "Failed",
    };
    return outcomes[ending] ?? account;
  }

  function heldMs({ since_ms, until_ms }: PastGrant): number {
    return (until_ms || ticking.now) - since_ms;
  }

  const COLUMNS: Column<PastGrant>[] = [
    { title: "Holder", kind: "name", value: holderName, note: ownerNote },
    { title: "Started", width: 130, value: ({ since_ms }) => since_ms, cell: started },
    {
      title: "Duration",
      kind: "number",
      width: 100,
      value: heldMs,
      text: (grant) => (heldMs(grant) < 1_000 ? "< 1 s" : span(heldMs(grant))),
    },
    { title: "Token", kind: "number", width: 170, keepsLabel: true, value: ({ token }) => token, text: ({ token }) => String(token) },
    { title: "Outcome", value: outcome, tone },
  ];
</script>

{#snippet started({ since_ms, token }: PastGrant)}
  <RevisionButton revision={token} title="View the dashboard as of {moment(since_ms)}">{day(since_ms)}</RevisionButton>
{/snippet}

<div data-fact="history">
  <List
    of={history}
    items={history.value?.grants ?? []}
    columns={COLUMNS}
    keyOf={({ token, session, owner }) => `${token} ${session} ${owner}`}
    label="History of {name}"
    noun="grant"
    none="The retained history has no entries."
    isPartial={history.value?.more ?? false}
    step={limit}
    isDense
  />
  {#if history.value?.more}
    <button type="button" class="small" onclick={() => (limit += 2 * STEP)}>Load older entries</button>
  {/if}
</div>

<style>
  div :global(.link) {
    min-height: 20px;
  }
</style>
