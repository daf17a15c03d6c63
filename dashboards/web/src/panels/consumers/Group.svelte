<!-- One consumer group: its backlog, the messages that its consumers hold, and its dead letters. -->
<script lang="ts">
  import type { ConsumerGroupInfo } from "coordinator-sdk/protocol";

  import { count, plural, span } from "../../lib/format";
  import { cluster } from "../../state/cluster.svelte";
  import { dialog } from "../../state/dialog.svelte";
  import { place } from "../../state/place.svelte";
  import { read, resource } from "../../state/resource.svelte";
  import { session } from "../../state/session.svelte";
  import Card from "../../ui/Card.svelte";
  import Changes from "../../ui/Changes.svelte";
  import Chart from "../../ui/Chart.svelte";
  import Detail from "../../ui/Detail.svelte";
  import { problemsOf } from "../../ui/problems";
  import Since from "../../ui/Since.svelte";
  import { backlogOf, describeBacklog, POLL_MS, trendOf, type Sample } from "./backlog";
  import Connected from "./Connected.svelte";
  import InFlight from "./InFlight.svelte";
  import Letters from "./Letters.svelte";
  import Positions from "./Positions.svelte";
  import Remove from "./Remove.svelte";
  import Settings from "./Settings.svelte";

  let { group }: { group: ConsumerGroupInfo } = $props();

  const SAMPLES_MAX = 600;
  const TOPICS_COUNTED = 1_000;
  const name = $derived(group.name);
  let samples = $state.raw<Sample[]>([]);
  const positions = resource({
    ask: async () => {
      const request = { namespace: place.namespace, name, limit: TOPICS_COUNTED };
      const answer = await cluster.client.call("consumers.positions", request);
      samples = [...samples.slice(1 - SAMPLES_MAX), { ms: Date.now(), backlog: backlogOf(group, answer) }];
      return answer;
    },
    everyMs: POLL_MS,
    isLiveOnly: true,
  });
  // Every load adds a sample to the trend, so only a first topic is worth an early one.
  const lacksTopic = $derived(positions.value?.positions.length === 0 && group.under_way + group.waiting + group.dead > 0);
  $effect(() => {
    if (lacksTopic) positions.invalidate();
  });
  const oldest = read("consumers.oldest", () => ({ name }), {
    everyMs: POLL_MS,
    follows: () => [group.under_way > 0, group.waiting > 0],
  });
  const activity = read("consumers.activity", () => ({ name }), { everyMs: POLL_MS });
  const trend = $derived(trendOf(samples));
  const isBehind = $derived(problemsOf("consumers", name).some(({ kind }) => kind !== "dead_letters"));
  const headers = $derived(
    Object.entries(group.headers)
      .map(([name, value]) => `${name}=${value}`)
      .join(", "),
  );
</script>

<Detail domain="consumers" {name}>
  {#snippet summary()}
    Consumes <span class="name">{group.patterns.join(", ") || group.pattern}</span>{#if headers}
      {" "}with the headers <span class="name">{headers}</span>{/if}.
    {#if group.is_stopped}<strong class="warn">Delivery is stopped until dead letters are replayed or deleted.</strong>{/if}
  {/snippet}
  {#snippet actions()}
    {#if session.mayChange("topic:operate", group.pattern)}
      <button type="button" onclick={() => dialog.open(Settings, { group })}>Settings…</button>
      <button type="button" class="danger" onclick={() => dialog.open(Remove, { group })}>Delete…</button>
    {/if}
  {/snippet}
  <Card>
    <dl>
      {#if !place.isPast}
        <div>
          <dt>Backlog</dt>
          <dd class:warn={isBehind} data-fact="ahead">{positions.value ? describeBacklog(group, positions.value) : "–"}</dd>
          <dd class="note" data-fact="trend">{trend ?? "Measuring the trend…"}</dd>
        </div>
        <div>
          <dt>Oldest waiting message</dt>
          <dd class:warn={isBehind} data-fact="oldest">
            {#if oldest.value?.published_ms}<Since ms={oldest.value.published_ms} /> old
            {:else}{oldest.value ? "None" : "–"}{/if}
          </dd>
          {#if oldest.value?.topic}<dd class="note">{oldest.value.topic} #{count(oldest.value.sequence)}</dd>{/if}
        </div>
        <div>
          <dt>Last acknowledgment</dt>
          <dd data-fact="acknowledged">
            {#if activity.value?.acknowledged_ms}<Since ms={activity.value.acknowledged_ms} /> ago
            {:else}{activity.value ? "None" : "–"}{/if}
          </dd>
          {#if activity.value && !activity.value.acknowledged_ms}
            <dd class="note">in the last <Since ms={Math.max(activity.value.observed_since_ms, group.created_ms)} /></dd>
          {/if}
        </div>
      {/if}
      <div>
        <dt>In flight</dt>
        <dd data-fact="under-way">{count(group.under_way)}</dd>
        {#if group.members}<dd class="note">Held by {plural(group.members, "consumer")}</dd>{/if}
      </div>
      <div>
        <dt>Awaiting retry</dt>
        <dd data-fact="waiting">{count(group.waiting)}</dd>
        {#if group.waiting && !place.isPast}<dd class="note">Part of the backlog</dd>{/if}
      </div>
      <div>
        <dt>Dead letters</dt>
        <dd class:bad={group.dead > 0} data-fact="dead">{count(group.dead)}</dd>
        {#if group.dropped}<dd class="note" data-fact="dropped">{count(group.dropped)} dropped for lack of room</dd>{/if}
      </div>
      {#if group.missed || !group.hold}
        <div>
          <dt>Missed messages</dt>
          <dd class:bad={group.missed > 0} data-fact="missed">{headers && group.missed ? "Up to " : ""}{count(group.missed)}</dd>
          <dd class="note">Deleted before they were processed</dd>
        </div>
      {/if}
    </dl>
    <p class="small dim">
      A message is redelivered if its consumer neither acknowledges nor extends it for {span(group.ack_within_ms)}. It
      becomes a dead letter after {plural(group.tries, "attempt")}.
      {#if group.ordered_by}Messages with the same <span class="mono">{group.ordered_by}</span> are delivered in order.{/if}
      {#if group.hold}Messages are retained until this group has processed them.{/if}
      {#if headers}The backlog also counts messages that the header filter will skip.{/if}
    </p>
  </Card>
  {#if !place.isPast}
    <Connected {group} />
    <Card title="Messages in flight"><InFlight {group} /></Card>
    {#if group.dead}<Letters {group} />{/if}
    <div class="columns">
      <Card title="Backlog trend">
        {#snippet aside()}Since you opened this page{/snippet}
        <Chart
          label="The backlog of {name} over time"
          names={["Messages"]}
          data={[samples.map(({ ms }) => ms / 1_000), samples.map(({ backlog }) => backlog)]}
          height={120}
        />
      </Card>
      <Card title="Progress"><Positions of={positions} /></Card>
    </div>
  {/if}
  <Card title="Change history">
    <Changes domain="consumers" {name} follows={[group.patterns, group.ack_within_ms, group.tries]} />
  </Card>
</Detail>

<style>
  dl {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(136px, 1fr));
    gap: 12px 16px;
    margin: 0 0 12px;
  }

  dt,
  .note {
    color: var(--fg-2);
    font-size: 12px;
    line-height: 20px;
  }

  dd {
    font-size: 18px;
    line-height: 26px;
    overflow-wrap: anywhere;
  }
</style>
