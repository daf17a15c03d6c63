<!-- Every retained change of a key, deletions too, with who made it and when. -->
<script lang="ts">
  import { base64Of, encoded, type Bytes } from "../../lib/bytes";
  import { Attempt } from "../../state/attempt.svelte";
  import { cluster } from "../../state/cluster.svelte";
  import { place } from "../../state/place.svelte";
  import { read } from "../../state/resource.svelte";
  import { moment } from "../../state/times.svelte";
  import Loaded from "../../ui/Loaded.svelte";
  import Since from "../../ui/Since.svelte";

  interface Props {
    key: Bytes;
    mayWrite: boolean;
    /** The revision of the value that is shown. */
    shown: number;
    compared: number;
    compare: (revision: number) => void;
    restore: (value: Bytes) => void;
  }

  let { key, mayWrite, shown, compared, compare, restore }: Props = $props();

  const STEP = 30;
  let limit = $state(STEP);
  const changes = read("cluster.blame", () => ({ ...encoded({ key }), limit }), {
    scopes: () => [encoded({ key })],
  });
  const attempt = new Attempt();

  // The slider shows where the key has changed, and steps from one change to the next.
  $effect(() => {
    place.marks = changes.value?.lines.map((line) => line.revision) ?? [];
    return () => (place.marks = []);
  });

  async function fetchAt(revision: number): Promise<void> {
    const { kvs } = await cluster.client.call("kv.range", { ...encoded({ key }), revision });
    if (kvs[0]) restore(base64Of(kvs[0], "value"));
  }
</script>

<Loaded of={changes}>
  {#snippet children({ lines, more, compact_revision })}
    <!-- svelte-ignore a11y_no_noninteractive_tabindex -- scrollable areas must be focusable -->
    <ol reversed tabindex="0" aria-label="Changes, newest first">
      {#each lines as line (line.revision)}
        {@const isGone = line.kind === "delete"}
        <li data-revision={line.revision} class:current={line.revision === shown}>
          <div class="row between">
            <strong class="mono">{line.revision}</strong>
            <span class:bad={isGone}>
              {#if isGone}<span aria-hidden="true">✕</span>{/if}
              {isGone ? "deleted" : "written"}
              {#if line.clock_ms}
                <span class="small dim" title={moment(line.clock_ms)}><Since ms={line.clock_ms} /> ago</span>
              {/if}
            </span>
          </div>
          <span class="small dim">by {line.actor || line.cause || line.origin || "an unknown client"}</span>
          <div class="row tight">
            <button type="button" class="small" onclick={() => place.travel(line.revision)}>
              View<span class="visually-hidden"> the dashboard at revision {line.revision}</span>
            </button>
            {#if !isGone && line.revision !== shown && shown}
              <button
                type="button"
                class="small"
                aria-pressed={compared === line.revision}
                onclick={() => compare(compared === line.revision ? 0 : line.revision)}
              >
                Compare<span class="visually-hidden"> with revision {line.revision}</span>
              </button>
            {/if}
            {#if !isGone && line.revision !== shown && mayWrite}
              <button type="button" class="small" onclick={() => attempt.run(() => fetchAt(line.revision))}>
                Restore…<span class="visually-hidden"> the value from revision {line.revision}</span>
              </button>
            {/if}
          </div>
        </li>
      {:else}
        <li class="dim">This key has not changed since revision {compact_revision}.</li>
      {/each}
    </ol>
    {#if attempt.problem}<p class="bad" role="alert">{attempt.problem}</p>{/if}
    {#if more}
      <button type="button" class="small" onclick={() => (limit += 2 * STEP)}>Load older changes</button>
    {/if}
  {/snippet}
</Loaded>

<style>
  ol {
    display: grid;
    gap: 4px;
    max-height: 60vh;
    padding: 2px;
    overflow-y: auto;
  }

  li {
    display: grid;
    gap: 2px;
    padding: 6px 8px;
    border: 1px solid transparent;
    border-radius: 6px;
  }

  .tight {
    gap: 4px 6px;
    margin-top: 2px;
  }

  .tight button {
    min-height: 24px;
    padding: 0 7px;
  }

  .current {
    border-color: var(--control);
    background: var(--sunken);
  }
</style>
