<!-- The oldest dead letters of a group, with what to do about them. -->
<script lang="ts">
  import type { ConsumerGroupInfo } from "coordinator-sdk/protocol";

  import { bytesOf, shown } from "../../lib/bytes";
  import { count, plural } from "../../lib/format";
  import { Attempt } from "../../state/attempt.svelte";
  import { cluster } from "../../state/cluster.svelte";
  import { place } from "../../state/place.svelte";
  import { read } from "../../state/resource.svelte";
  import { session } from "../../state/session.svelte";
  import Confirm from "../../ui/Confirm.svelte";
  import Loaded from "../../ui/Loaded.svelte";
  import Since from "../../ui/Since.svelte";

  let { group }: { group: ConsumerGroupInfo } = $props();

  const SHOWN = 50;
  const answer = read("consumers.dead", () => ({ name: group.name, limit: SHOWN }), { everyMs: 5_000 });
  const attempt = new Attempt();

  let isForgetting = $state(false);

  type Change = "consumers.replay" | "consumers.drop";

  function change(operation: Change, ids: string[]): void {
    void attempt.run(async () => {
      const { namespace } = place;
      await cluster.client.call(operation, { namespace, name: group.name, ids });
      answer.reload();
    });
  }

  /** Change all current dead letters, a hundred at a time; newer ones sort after them. */
  async function changeAll(operation: Change): Promise<void> {
    const request = { namespace: place.namespace, name: group.name };
    let left = group.dead;
    while (left > 0) {
      const { count } = await cluster.client.call(operation, request);
      left = count ? left - count : 0;
    }
    answer.reload();
  }
</script>

<Loaded of={answer}>
  {#snippet children({ letters })}
    {#if attempt.problem}<p class="bad small" role="alert">{attempt.problem}</p>{/if}
    {#if letters.length > 1 && session.mayChange("topic:operate", group.pattern)}
      <p class="row">
        <button
          type="button"
          class="small"
          disabled={attempt.isBusy}
          onclick={() => void attempt.run(() => changeAll("consumers.replay"))}>Try all again</button
        >
        <button type="button" class="small danger" onclick={() => (isForgetting = true)}>Forget all…</button>
      </p>
    {/if}
    <ul>
      {#each letters as letter (letter.id)}
        <li>
          <div class="row between">
            <span>
              <span class="name">{letter.topic}</span>
              <span class="mono dim">#{count(letter.sequence)}</span>
              <span class="small dim">
                died <Since ms={letter.died_ms} /> ago after {plural(letter.tries, "try", "tries")}
              </span>
            </span>
            {#if session.mayChange("topic:operate", letter.topic)}
              <span class="row">
                <button
                  type="button"
                  class="small"
                  disabled={attempt.isBusy}
                  onclick={() => change("consumers.replay", [letter.id])}>Try again</button
                >
                <button
                  type="button"
                  class="small danger"
                  disabled={attempt.isBusy}
                  onclick={() => change("consumers.drop", [letter.id])}>Forget</button
                >
              </span>
            {/if}
          </div>
          {#if letter.reason}<div class="small bad name">{letter.reason}</div>{/if}
          <div class="small name">{shown(bytesOf(letter, "payload").subarray(0, 900))}</div>
        </li>
      {:else}
        <li class="small dim">There is none.</li>
      {/each}
    </ul>
    {#if group.dead > letters.length && letters.length}
      <p class="small dim">and {count(group.dead - letters.length)} more</p>
    {/if}
  {/snippet}
</Loaded>
{#if isForgetting}
  <Confirm
    title="Forget the dead letters of {group.name}?"
    verb="Forget all"
    name={group.name}
    act={() => changeAll("consumers.drop")}
    close={() => (isForgetting = false)}
  >
    <p>Messages that their topics no longer keep are lost with them.</p>
  </Confirm>
{/if}

<style>
  li {
    padding: 8px 0;
    border-top: 1px solid var(--line);
  }
</style>
