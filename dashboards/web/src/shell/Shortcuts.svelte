<script lang="ts">
  import { modal } from "../lib/modal";
  import { panels } from "../state/panels";
  import { keyboard } from "./keyboard.svelte";
</script>

<dialog {@attach modal} aria-labelledby="sheet-title" onclose={() => keyboard.open === "sheet" && (keyboard.open = "")}>
  <h2 id="sheet-title">Keyboard shortcuts</h2>
  <dl>
    <div><dt><kbd>Ctrl</kbd> <kbd>K</kbd></dt><dd>Search or run a command</dd></div>
    <div><dt><kbd>/</kbd></dt><dd>Focus the filter</dd></div>
    <div><dt><kbd>[</kbd> <kbd>]</kbd></dt><dd>Previous or next revision</dd></div>
    {#each panels as panel (panel.name)}
      <div><dt><kbd>g</kbd> <kbd>{panel.letter}</kbd></dt><dd>{panel.title}</dd></div>
    {/each}
  </dl>
  <label class="row">
    <input
      type="checkbox"
      checked={keyboard.hasSingleKeys}
      onchange={(event) => keyboard.setSingleKeys(event.currentTarget.checked)}
    />
    Enable single-key shortcuts (they can conflict with screen readers)
  </label>
  <button type="button" onclick={() => (keyboard.open = "")}>Close</button>
</dialog>

<style>
  dialog {
    width: min(520px, calc(100vw - 24px));
  }

  dl {
    display: grid;
    grid-template-columns: repeat(auto-fill, minmax(200px, 1fr));
    gap: 6px 16px;
    margin: 12px 0;
  }

  dl div {
    display: flex;
    gap: 10px;
  }

  dt {
    min-width: 60px;
  }

  label {
    margin-bottom: 12px;
  }
</style>
