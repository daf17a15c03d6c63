<!-- Creates a topic, or changes its retention. -->
<script lang="ts">
  import type { TopicInfo } from "coordinator-sdk/protocol";

  import type { Confirmed } from "../../lib/destructive";
  import { requireEffect } from "../../state/change.svelte";
  import { place } from "../../state/place.svelte";
  import { read } from "../../state/resource.svelte";
  import Confirm from "../../ui/Confirm.svelte";
  import Excess from "../../ui/Excess.svelte";
  import Field from "../../ui/Field.svelte";

  let { topic, close }: { topic?: TopicInfo; close: () => void } = $props();

  const HOUR_MS = 3_600_000;
  const MIB = 1_048_576;
  // svelte-ignore state_referenced_locally -- the form starts with the current values
  const now = topic?.retention ?? { max_age_ms: 24 * HOUR_MS, max_messages: 100_000, max_bytes: 256 * MIB };
  let name = $state("");
  let hours = $state(now.max_age_ms / HOUR_MS);
  let messages = $state(now.max_messages);
  let mebibytes = $state(now.max_bytes / MIB);
  const retention = $derived({
    max_age_ms: Math.round(hours * HOUR_MS),
    max_messages: Math.round(messages),
    max_bytes: Math.round(mebibytes * MIB),
  });
  const invalid = $derived.by(() => {
    if (!topic && !name) return "Enter a name.";
    if (![hours, messages, mebibytes].every(Number.isFinite)) return "Enter a number for each limit.";
    if (Math.min(hours, messages, mebibytes) < 0) return "A limit cannot be negative.";
    if (!Object.values(retention).every(Number.isSafeInteger)) return "A limit is too large. For no limit, enter 0.";
    // A limit that rounds to 0 would mean none.
    if (hours && retention.max_age_ms < 1_000) return "The maximum age must be at least 1 second (0.0003 hours).";
    if (!Number.isInteger(messages)) return "The maximum number of messages must be a whole number.";
    return mebibytes > 0 && !retention.max_bytes && "The maximum size must be at least 1 byte.";
  });
  const excess = read("topics.excess", () => ({ topic: topic?.topic ?? "", ...retention }), {
    everyMs: 1_000,
    isWanted: () => Boolean(topic) && !invalid,
  });

  async function act(client: Confirmed): Promise<string> {
    // A limit that was not edited must not override the topic's retention rule.
    const keep = (["max_age_ms", "max_messages", "max_bytes"] as const).filter((key) => retention[key] === now[key]);
    const request = { namespace: place.namespace, topic: topic?.topic ?? name, retention, keep };
    const condition = topic ? { if_created_ms: topic.created_ms, if_retention: now } : { if_created_ms: 0 };
    const { changed } = await client.call("topics.create", { ...request, ...condition });
    requireEffect(changed, `${request.topic} already has this retention`);
    return topic ? `The retention of ${topic.topic} was changed.` : `The topic ${name} was created.`;
  }
</script>

<Confirm
  title={topic ? `Retention for ${topic.topic}` : "New topic"}
  verb={topic ? "Change retention" : "Create topic"}
  isDanger={Boolean(topic)}
  {invalid}
  isBlocked={Boolean(topic) && excess.isLoading}
  {act}
  {close}
>
  {#if topic}
    <p>If you lower a limit, the oldest messages will be deleted, unless a consumer group still holds them.</p>
    <p>While held messages fill the topic, publishing fails. Enter 0 for no limit.</p>
    {#if topic.max_idle_ms}<p>If you change the maximum age, the topic is no longer deleted when idle.</p>{/if}
  {:else}
    <Field class="mono" bind:value={name}>
      Name (words separated by dots, such as <code>orders.created</code>)
    </Field>
    <p class="small dim">When a limit is reached, the oldest messages are deleted, unless a consumer group holds them. Enter 0 for no limit.</p>
    <p class="small dim">If a retention rule matches the name, it sets the limits that you leave unchanged.</p>
  {/if}
  <Field type="number" min="0" step="any" bind:value={hours}>Maximum age (hours)</Field>
  <Field type="number" min="0" bind:value={messages}>Maximum number of messages</Field>
  <Field type="number" min="0" step="any" bind:value={mebibytes}>Maximum size (MiB)</Field>
  {#if topic && !invalid}<Excess of={excess} />{/if}
</Confirm>
