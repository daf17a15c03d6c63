<!-- Shows the value that another client has written during an edit, and lets the user replace it with the typed one. -->
<script lang="ts">
  let { theirs, isAccepted = $bindable() }: { theirs: string | undefined; isAccepted: boolean } = $props();
</script>

{#if theirs === undefined}
  <p class="warn" data-fact="theirs">Another client has deleted it.</p>
{:else}
  <p class="warn">Another client has saved this value:</p>
  <!-- svelte-ignore a11y_no_noninteractive_tabindex -- scrollable areas must be focusable -->
  <pre class="pre" data-fact="theirs" tabindex="0" aria-label="The other client's version">{theirs}</pre>
{/if}
<label><input type="checkbox" bind:checked={isAccepted} /> Save my text anyway</label>

<style>
  pre {
    max-height: 20vh;
  }
</style>
