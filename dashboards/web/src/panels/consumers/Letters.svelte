<!-- The oldest dead letters of a group, which can be replayed or deleted. -->
<script lang="ts">
  import type { ConsumerGroupInfo, DeadLetter } from "coordinator-sdk/protocol";

  import { abridged, bytesOf } from "../../lib/bytes";
  import { count, plural } from "../../lib/format";
  import { Change, requireEffect } from "../../state/change.svelte";
  import { cluster } from "../../state/cluster.svelte";
  import { dialog } from "../../state/dialog.svelte";
  import { read } from "../../state/resource.svelte";
  import { session } from "../../state/session.svelte";
  import { ask } from "../../ui/ask";
  import Card from "../../ui/Card.svelte";
  import List from "../../ui/List.svelte";
  import type { Column } from "../../ui/table";
  import WholeMessage from "../../ui/WholeMessage.svelte";

  let { group }: { group: ConsumerGroupInfo } = $props();

  const SHOWN = 50;
  const LOSS = "A message that its topic no longer retains will be lost permanently.";
  /** Thousands of large letters take longer than an ordinary request. */
  const UNTIL_DONE = { timeoutMs: 120_000 };
  const answer = read("consumers.dead", () => ({ name: group.name, limit: SHOWN }), {
    everyMs: 5_000,
    follows: () => group.dead,
  });
  const change = new Change();
  const letters = $derived(answer.value?.letters ?? []);

  const target = $derived({ namespace: group.namespace, name: group.name });

  function reportOne(letter: DeadLetter, verb: string, changed: number): string {
    answer.reload();
    requireEffect(changed, "this dead letter has already been replayed or deleted");
    return `The dead letter ${titleOf(letter)} was ${verb}.`;
  }

  function reportAll(verb: string, changed: number): string {
    answer.reload();
    requireEffect(changed, "these dead letters have already been replayed or deleted");
    return `${plural(changed, "dead letter was", "dead letters were")} ${verb}.`;
  }

  function replay(letter: DeadLetter): void {
    const request = { ...target, ids: [letter.id] };
    void change.make(async () => reportOne(letter, "replayed", (await cluster.client.call("consumers.replay", request)).count));
  }

  function replayAll(): void {
    void change.make(async () => reportAll("replayed", (await cluster.client.call("consumers.replay_all", target, UNTIL_DONE)).count));
  }

  function remove(letter: DeadLetter): void {
    const request = { ...target, ids: [letter.id] };
    ask({
      title: `Delete the dead letter ${titleOf(letter)}?`,
      verb: "Delete dead letter",
      text: `This deletes 1 dead letter. ${LOSS}`,
      act: async (client) => reportOne(letter, "deleted", (await client.call("consumers.drop", request)).count),
    });
  }

  /** The dialog deletes the letters that it has counted, and none that arrive while it is open. */
  async function removeAll(): Promise<void> {
    const { name, dead } = await cluster.client.call("consumers.get", target);
    const request = { ...target, up_to_revision: cluster.client.header!.revision };
    ask({
      title: `Delete all dead letters in ${name}?`,
      verb: "Delete all",
      name,
      text: `This deletes ${plural(dead, "dead letter")}, and none that arrive from now on. ${LOSS}`,
      act: async (client) => reportAll("deleted", (await client.call("consumers.drop_all", request, UNTIL_DONE)).count),
    });
  }

  function titleOf({ topic, sequence }: DeadLetter): string {
    return `${topic} #${count(sequence)}`;
  }

  const COLUMNS: Column<DeadLetter>[] = [
    { title: "Message", kind: "name", value: ({ topic, sequence }) => `${topic} #${sequence}` },
    { title: "Payload", cell: payload },
    { title: "Last error", value: ({ reason }) => reason, isClamped: true, tone: () => "bad" },
    { title: "Attempts", kind: "number", width: 90, value: ({ tries }) => tries },
    { title: "Since failure", kind: "age", width: 115, value: ({ died_ms }) => died_ms },
    { title: "Actions", width: 220, cell: actions, isTitleHidden: true },
  ];
</script>

{#snippet payload(letter: DeadLetter)}
  {@const headers = Object.entries(letter.headers).map(([name, value]) => `${name}: ${value}`)}
  <span class="lines">
    <span class="name">{abridged(bytesOf(letter, "payload"), 900)}</span>
    {#if headers.length}<span class="small dim">{headers.join(", ")}</span>{/if}
  </span>
{/snippet}
{#snippet actions(letter: DeadLetter)}
  <button type="button" class="small" onclick={() => dialog.open(WholeMessage, { message: letter })}>
    View<span class="visually-hidden"> {titleOf(letter)}</span>
  </button>
  {#if session.mayChange("topic:operate", letter.topic)}
    <button type="button" class="small" disabled={change.isBusy} onclick={() => replay(letter)}>
      Replay<span class="visually-hidden"> {titleOf(letter)}</span>
    </button>
    <button type="button" class="small danger" disabled={change.isBusy} onclick={() => remove(letter)}>
      Delete…<span class="visually-hidden"> {titleOf(letter)}</span>
    </button>
  {/if}
{/snippet}

<Card title="Dead letters">
  {#snippet aside()}
    {#if letters.length > 1 && session.mayChange("topic:operate", group.pattern)}
      <button type="button" class="small" disabled={change.isBusy} onclick={replayAll}>Replay all</button>
      <button type="button" class="small danger" onclick={() => change.run(removeAll)}>Delete all…</button>
    {/if}
  {/snippet}
  {#if change.problem}<p class="bad small" role="alert">{change.problem}</p>{/if}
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
