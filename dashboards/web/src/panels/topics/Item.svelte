<!-- One topic: its retention, its live messages and its subscribers. -->
<script lang="ts">
  import { hasCode } from "coordinator-sdk/connection";
  import type { TopicInfo, TopicMessage } from "coordinator-sdk/protocol";

  import { count, plural, size, span } from "../../lib/format";
  import { records } from "../../lib/systemkey";
  import { dialog } from "../../state/dialog.svelte";
  import { place } from "../../state/place.svelte";
  import { read } from "../../state/resource.svelte";
  import { session } from "../../state/session.svelte";
  import { ask } from "../../ui/ask";
  import Card from "../../ui/Card.svelte";
  import Changes from "../../ui/Changes.svelte";
  import Detail from "../../ui/Detail.svelte";
  import Since from "../../ui/Since.svelte";
  import Subscriptions from "../../ui/Subscriptions.svelte";
  import Earlier from "./Earlier.svelte";
  import Keep from "./Keep.svelte";
  import Messages from "./Messages.svelte";
  import Planned from "./Planned.svelte";
  import Publish from "./Publish.svelte";
  import Tail from "./Tail.svelte";
  import { including, keeps, perSecond, Rates } from "./topics";

  let { name }: { name: string } = $props();

  const topic = read("topics.get", () => ({ topic: name }), {
    scopes: () => [records(place.namespace, "topics", "topic", name)],
    everyMs: 1_000,
  });
  /** The newest message in the live tail, which is ahead of the poll. */
  let newest = $state.raw<TopicMessage>();
  const current = $derived(topic.value && including(topic.value, place.isPast ? undefined : newest));
  const measured = new Rates();
  const rate = $derived(topic.value && !place.isPast && measured.add([topic.value], Date.now()).get(name));
  const mayOperate = $derived(session.mayChange("topic:operate", name));
  // The form stays during an outage, so that it keeps its draft.
  const mayPublish = $derived(session.may("topic:publish", name, place.namespace));
  /** A topic that is deleted, or created again, starts with an empty tail. */
  const identity = $derived(`${place.namespace} ${topic.value?.created_ms}`);

  function remove({ namespace, messages, created_ms }: TopicInfo): void {
    ask({
      title: `Delete ${name}?`,
      verb: "Delete topic",
      name,
      text: `This deletes the topic, its ${plural(messages, "stored message")} and any delayed messages. Subscribers will be notified. Publishing to the topic will create it again.`,
      act: async (client) => {
        await client.call("topics.delete", { namespace, topic: name, if_created_ms: created_ms });
        return `The topic ${name} was deleted.`;
      },
    });
  }
</script>

<Detail domain="topics" {name}>
  {#snippet summary()}
    {#if current}
      {@const { messages, first_sequence, last_sequence, bytes, retention, rule, max_idle_ms } = current}
      <span data-fact="topic">
        {plural(messages, "stored message")}{messages ? ` (${count(first_sequence)} to ${count(last_sequence)})` : ""},
        {size(bytes)}. Retention: {keeps(retention)}.
        {#if rule}
          <span data-fact="rule">
            The rule <code>{rule}</code>
            {max_idle_ms ? `deletes this topic after ${span(max_idle_ms)} without a publish` : "applies"}.
          </span>
        {/if}
        {#if current.removed_by_quota}
          <span data-fact="history">
            A quota has deleted {plural(current.removed_by_quota, "message")} early. The oldest one left was
            published <Since ms={current.first_message_ms} /> ago.
          </span>
        {/if}
        {#if current.last_message_ms}Last message: <Since ms={current.last_message_ms} /> ago.{/if}
        {#if typeof rate === "number"}Publish rate: <strong data-fact="rate">{perSecond(rate)}</strong>.{/if}
      </span>
    {:else if hasCode(topic.error, "not_found")}
      This topic {place.isPast ? "did not exist at this revision" : "does not exist"}.
    {:else if topic.error}
      The topic could not be loaded: {topic.error.message}
    {/if}
  {/snippet}
  {#snippet actions()}
    {#if mayOperate && current}
      <button type="button" onclick={() => dialog.open(Keep, { topic: current })}>Retention…</button>
      <button type="button" class="danger" onclick={() => remove(current)}>Delete…</button>
    {/if}
  {/snippet}
  {#if place.isPast}
    <Card title="Messages">
      {#snippet aside()}The newest messages at this revision{/snippet}
      {#if topic.value}<Messages {name} last={topic.value.last_sequence} />{/if}
    </Card>
  {:else}
    {#if current}<Earlier topic={current} />{/if}
    {#if topic.value || topic.error}
      {#key identity}<Tail {name} onshow={(message) => (newest = message)} />{/key}
    {/if}
    <Card title="Subscriptions on this member"><Subscriptions topic={name} /></Card>
    {#if mayPublish}<Card title="Publish"><Publish {name} /></Card>{/if}
    {#if mayPublish && session.canChange}{#key place.namespace}<Planned topic={name} />{/key}{/if}
  {/if}
  <Card title="Change history"><Changes domain="topics" {name} follows={topic.value?.retention} /></Card>
</Detail>
