<!-- The oldest dead letters of a group, which can be replayed or deleted. -->
<script lang="ts">
  import type { Params } from "coordinator-sdk/connection";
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
  const answer = read("consumers.dead", () => ({ name: group.name, limit: SHOWN }), {
    everyMs: 5_000,
    follows: () => group.dead,
  });
  const change = new Change();
  const letters = $derived(answer.value?.letters ?? []);

  type Send = (request: Params<"consumers.drop">) => Promise<{ count: number }>;

  /** Return an action on one dead letter, or on all that exist now. It leaves alone those that arrive later. */
  function prepare(verb: string, only?: DeadLetter): (send: Send) => Promise<string> {
    const target = { namespace: group.namespace, name: group.name };
    const shown = only ? [only] : letters;
    const isPartial = !only && Boolean(answer.value?.next);
    const untilMs = cluster.client.header?.clock_ms ?? 0;
    return async (send) => {
      let changed = 0;
      let page = "";
      do {
        const listed = isPartial ? await cluster.client.call("consumers.dead", { ...target, limit: SHOWN, page }) : undefined;
        const ids = (listed?.letters.filter(({ died_ms }) => died_ms <= untilMs) ?? shown).map(({ id }) => id);
        // A request without IDs would apply to the oldest dead letters.
        if (ids.length) changed += (await send({ ...target, ids })).count;
        page = listed?.next ?? "";
      } while (page);
      answer.reload();
      requireEffect(changed, `${only ? "this dead letter has" : "these dead letters have"} already been replayed or deleted`);
      return only ? `The dead letter ${titleOf(only)} was ${verb}.` : `${plural(changed, "dead letter was", "dead letters were")} ${verb}.`;
    };
  }

  function replay(only?: DeadLetter): void {
    void change.make(() => prepare("replayed", only)((request) => cluster.client.call("consumers.replay", request)));
  }

  function remove(only?: DeadLetter): void {
    const act = prepare("deleted", only);
    ask({
      title: only ? `Delete the dead letter ${titleOf(only)}?` : `Delete all dead letters in ${group.name}?`,
      verb: only ? "Delete dead letter" : "Delete all",
      name: only ? "" : group.name,
      text: `This deletes ${plural(only ? 1 : group.dead, "dead letter")}. A message that its topic no longer retains will be lost permanently.`,
      act: (client) => act((request) => client.call("consumers.drop", request)),
    });
  }

  function titleOf({ topic, sequence }: DeadLetter): string {
    return `${topic} #${count(sequence)}`;
  }

  const COLUMNS: Column<DeadLetter>[] = [
    { title: "Message", kind: "name", value: ({ topic, sequence }) => `${topic} #${sequence}` },
    { title: "Payload", cell: payload },
    { title: "Last error", value: ({ reason }) => reason, tone: () => "bad" },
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
      <button type="button" class="small" disabled={change.isBusy} onclick={() => replay()}>Replay all</button>
      <button type="button" class="small danger" onclick={() => remove()}>Delete all…</button>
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
