<!-- The open dialog, and the result of the last change. -->
<script lang="ts">
  import { outcome } from "../state/change.svelte";
  import { dialog } from "../state/dialog.svelte";
  import { place } from "../state/place.svelte";

  const OUTCOME_MS = 10_000;
  const route = $derived(JSON.stringify([place.namespace, place.rev, place.panel, place.name]));

  // Going to another page, as with the browser's Back button, cancels the dialog.
  $effect.pre(() => {
    void route;
    dialog.shown = undefined;
  });

  $effect(() => {
    if (!outcome.text) return;
    const timer = setTimeout(() => (outcome.text = ""), OUTCOME_MS);
    return () => clearTimeout(timer);
  });
</script>

{#each dialog.shown ? [dialog.shown] : [] as shown (shown)}<shown.Content {...shown.props} />{/each}
<p role="status" class:shown={outcome.text} data-fact="outcome">{outcome.text}</p>

<style>
  .shown {
    border: 1px solid var(--accent);
    pointer-events: none;
  }
</style>
