<!-- The oldest dead letters of a group, which can be replayed or deleted. -->
<script lang="ts">
  import type { ConsumerGroupInfo, DeadLetter } from "coordinator-sdk/protocol";

  import { abridged, bytesOf } from "../../lib/bytes";
  import { count } from "../../lib/format";
  import { Attempt } from "../../state/attempt.svelte";
  import { cluster } from "../../state/cluster.svelte";
  import { place } from "../../state/place.svelte";
  import { read } from "../../state/resource.svelte";
  import { session } from "../../state/session.svelte";
  import Card from "../../ui/Card.svelte";
  import Confirm from "../../ui/Confirm.svelte";
  import List from "../../ui/List.svelte";
  import type { Column } from "../../ui/table";

  let { group }: { group: ConsumerGroupInfo } = $props();

  const SHOWN = 50;
  const answer = read("consumers.dead", () => ({ name: group.name, limit: SHOWN }), {
    everyMs: 5_000,
    follows: () => group.dead,
  });
  const attempt = new Attempt();

  let isDeleting = $state(false);
  let deleted = $state.raw<DeadLetter>();

  const request = $derived({ namespace: place.namespace, name: group.name });

  function replay(id: string): void {
    void attempt.run(() => cluster.client.call("consumers.replay", { ...request, ids: [id] }).then(() => answer.reload()));
  }

  /** Change all current dead letters, a hundred at a time; newer ones sort after them. */
  async function changeAll(change: (target: typeof request) => Promise<{ count: number }>): Promise<void> {
    const target = request;
    let left = group.dead;
    while (left > 0) {
      const { count } = await change(target);
      left = count ? left - count : 0;
    }
    answer.reload();
  }

  const letters = $derived(answer.value?.letters ?? []);
  const COLUMNS: Column<DeadLetter>[] = [
    { title: "Message", kind: "name", value: ({ topic, sequence }) => `${topic} #${sequence}` },
    { title: "Payload", cell: payload },
    { title: "Last error", value: ({ reason }) => reason, tone: () => "bad" },
    { title: "Attempts", kind: "number", width: 90, value: ({ tries }) => tries },
    { title: "Since failure", kind: "age", width: 115, value: ({ died_ms }) => died_ms },
    { title: "Actions", width: 170, cell: actions, isTitleHidden: true },
  ];
</script>

{#snippet payload(letter: DeadLetter)}
  <span class="lines"><span class="name">{abridged(bytesOf(letter, "payload"), 900)}</span></span>
{/snippet}
{#snippet actions(letter: DeadLetter)}
  {@const { id, topic, sequence } = letter}
  {#if session.mayChange("topic:operate", topic)}
    <button type="button" class="small" disabled={attempt.isBusy} onclick={() => replay(id)}>
      Replay<span class="visually-hidden"> {topic} #{count(sequence)}</span>
    </button>
    <button type="button" class="small danger" disabled={attempt.isBusy} onclick={() => (deleted = letter)}>
      Delete…<span class="visually-hidden"> {topic} #{count(sequence)}</span>
    </button>
  {/if}
{/snippet}

<Card title="Dead letters">
  {#snippet aside()}
    {#if letters.length > 1 && session.mayChange("topic:operate", group.pattern)}
      <button
        type="button"
        class="small"
        disabled={attempt.isBusy}
        onclick={() => void attempt.run(() => changeAll((target) => cluster.client.call("consumers.replay", target)))}
        >Replay all</button
      >
      <button type="button" class="small danger" onclick={() => (isDeleting = true)}>Delete all…</button>
    {/if}
  {/snippet}
  {#if attempt.problem}<p class="bad small" role="alert">{attempt.problem}</p>{/if}
  <List
    of={answer}
    items={letters}
    columns={COLUMNS}
    keyOf={({ id }) => id}
    label="Dead letters"
    noun="dead letter"
    none="There are no dead letters."
    isPartial={!!answer.value?.next}
    step={10}
  />
</Card>
{#if isDeleting}
  <Confirm
    title="Delete all dead letters in {group.name}?"
    verb="Delete all"
    name={group.name}
    act={(client) => changeAll((target) => client.call("consumers.drop", target))}
    close={() => (isDeleting = false)}
  >
    <p>If a topic no longer retains one of these messages, the message will be lost permanently.</p>
  </Confirm>
{:else if deleted}
  {@const { id, topic, sequence } = deleted}
  <Confirm
    title="Delete the dead letter {topic} #{count(sequence)}?"
    verb="Delete dead letter"
    act={(client) => client.call("consumers.drop", { ...request, ids: [id] }).then(() => answer.reload())}
    close={() => (deleted = undefined)}
  >
    <p>If the topic no longer retains this message, the message will be lost permanently.</p>
  </Confirm>
{/if}
