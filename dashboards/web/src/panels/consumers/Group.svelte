<!-- One consumer group: messages in flight, messages waiting, and its progress. -->
<script lang="ts">
  import type { ConsumerGroupInfo } from "coordinator-sdk/protocol";

  import { count, plural, span } from "../../lib/format";
  import { cluster } from "../../state/cluster.svelte";
  import { place } from "../../state/place.svelte";
  import { resource } from "../../state/resource.svelte";
  import { session } from "../../state/session.svelte";
  import Confirm from "../../ui/Confirm.svelte";
  import Disclosure from "../../ui/Disclosure.svelte";
  import NamedCard from "../../ui/NamedCard.svelte";
  import Letters from "./Letters.svelte";
  import Positions from "./Positions.svelte";
  import Settings from "./Settings.svelte";

  let { group }: { group: ConsumerGroupInfo } = $props();

  /** The backlog is counted in at most this many topics; with more topics it is a lower bound. */
  const TOPICS_COUNTED = 50;
  const counted = resource({
    key: () => group.name,
    ask: () =>
      cluster.client.call("consumers.positions", {
        namespace: place.namespace,
        name: group.name,
        limit: TOPICS_COUNTED,
      }),
    everyMs: 5_000,
    isLiveOnly: true,
  });
  const ahead = $derived(
    counted.value?.positions.reduce((sum, { behind }) => sum + behind, 0),
  );
  let dialog = $state<"" | "settings" | "remove">("");
  const mayOperate = $derived(session.mayChange("topic:operate", group.pattern));
  const selected = $derived(
    Object.entries(group.headers)
      .map(([name, value]) => `${name}=${value}`)
      .join(", "),
  );
</script>

<NamedCard domain="consumers" name={group.name}>
  {#snippet facts()}
    <span class="small dim">has the messages of <span class="name">{group.pattern}</span></span>
  {/snippet}
  {#snippet actions()}
    {#if mayOperate}
      <button type="button" onclick={() => (dialog = "settings")}>Settings…</button>
      <button type="button" class="danger" onclick={() => (dialog = "remove")}>Remove…</button>
    {/if}
  {/snippet}
  <dl>
    {#if ahead !== undefined && !place.isPast}
      <div>
        <dt>To come</dt>
        <dd data-fact="ahead">{count(ahead)}{counted.value?.next ? " or more" : ""}</dd>
      </div>
    {/if}
    <div>
      <dt>Under way</dt>
      <dd data-fact="under-way">
        {count(group.under_way)}
        {#if group.members}<span class="small dim">with {plural(group.members, "member")}</span>{/if}
      </dd>
    </div>
    <div>
      <dt>To come again</dt>
      <dd data-fact="waiting">{count(group.waiting)}</dd>
    </div>
    <div>
      <dt>Dead letters</dt>
      <dd class:bad={group.dead > 0} data-fact="dead">{count(group.dead)}</dd>
    </div>
  </dl>
  <p class="small dim">
    {plural(group.tries, "try", "tries")} for each message{group.ordered_by ? `, in order for each ${group.ordered_by}` : ""}.
    After {span(group.ack_within_ms)} without a sign it comes again.
    {#if selected}Only messages with <span class="mono">{selected}</span>.{/if}
    {#if group.hold}Retention keeps the messages that it has not handled yet.{/if}
  </p>
  <Disclosure title="How far it has come"><Positions name={group.name} isSelecting={selected !== ""} /></Disclosure>
  {#if group.dead}
    <Disclosure title="Dead letters"><Letters {group} /></Disclosure>
  {/if}
</NamedCard>
{#if dialog === "settings"}
  <Settings {group} close={() => (dialog = "")} />
{:else if dialog === "remove"}
  <Confirm
    title="Remove {group.name}?"
    verb="Remove group"
    name={group.name}
    act={() => cluster.client.call("consumers.remove", { namespace: place.namespace, name: group.name })}
    close={() => (dialog = "")}
  >
    <p>
      The group goes with its positions and {plural(group.dead, "dead letter")}; the messages stay in their topics.
      Its members get an error.
    </p>
  </Confirm>
{/if}

<style>
  dl {
    display: flex;
    flex-wrap: wrap;
    gap: 8px 28px;
    margin: 12px 0;
  }

  dt {
    color: var(--fg-2);
    font-size: 12px;
  }

  dd {
    margin: 0;
    font-size: 18px;
  }
</style>
