<!-- The command palette: type to find pages, commands and named items. -->
<script lang="ts">
  import type { FoundName } from "coordinator-sdk/protocol";

  import { modal } from "../lib/modal";
  import { cluster } from "../state/cluster.svelte";
  import { allowedPanels } from "../state/panels";
  import { place } from "../state/place.svelte";
  import { goTo, hintOf, nounOf, rankOf, search } from "../state/search";
  import { session } from "../state/session.svelte";
  import { nextTheme } from "../state/theme.svelte";
  import { switchZone, zone } from "../state/times.svelte";
  import { keyboard } from "./keyboard.svelte";

  interface Command {
    words: string;
    hint: string;
    /** The kind of item, shown before the name. */
    noun?: string;
    run: () => void;
  }

  const uid = $props.id();
  const PAUSE_MS = 120;
  let typed = $state("");
  let chosen = $state(0);
  const text = $derived(typed.trim());
  /** The member's search results, and the text that they are for. */
  let answer = $state.raw<{ text: string; found: FoundName[] }>({ text: "", found: [] });
  let problem = $state("");
  /** Whether to choose the first entry as soon as the results arrive. */
  let isDecided = false;
  /** Why names cannot be searched now; empty if they can. */
  const outage = $derived.by(() => {
    if (cluster.isSilent) return "no member responds";
    // Only the permission check needs a leader.
    return cluster.leaderlessMs && session.isOn ? "this member has no leader" : "";
  });

  const commands = $derived.by(() => {
    const commands: Command[] = allowedPanels().map((panel) => ({
      words: panel.title,
      hint: `g ${panel.letter}`,
      run: () => place.go(panel.name),
    }));
    commands.push(
      { words: "Back to live", hint: "", run: () => place.travel(0) },
      { words: "Switch theme", hint: "", run: nextTheme },
      { words: zone.isUtc ? "Show local times" : "Show times in UTC", hint: "", run: switchZone },
      { words: "Keyboard shortcuts", hint: "?", run: () => (keyboard.open = "sheet") },
    );
    if (session.user) commands.push({ words: "Log out", hint: "", run: () => void session.logout() });
    return commands;
  });
  const shown = $derived.by(() => {
    const fitting = commands.filter(({ words }) => words.toLowerCase().includes(text.toLowerCase()));
    if (!text) return fitting;
    if (/^\d+$/.test(text) && Number(text) >= cluster.oldest && Number(text) <= cluster.revision) {
      fitting.push({ words: `Go to revision ${text}`, hint: "history", run: () => place.travel(Number(text)) });
    }
    const names = answer.found.map((found) => ({
      words: found.kind === "services" && found.part ? `${found.part} of ${found.name}` : found.name,
      noun: nounOf(found),
      hint: hintOf(found),
      run: () => goTo(found),
    }));
    // Among equal matches, pages come before names.
    return [...fitting, ...names].sort((a, b) => rank(a) - rank(b));
  });

  /** An instance at the typed address is an exact match, whatever its name. */
  function rank({ words, noun, hint }: Command): number {
    const isAtAddress = noun === "Instance" && `${hint}:`.startsWith(`${text}:`);
    return isAtAddress ? 0 : rankOf(text, words);
  }

  $effect(() => {
    const wanted = text;
    if (!wanted) return;
    if (outage) {
      answer = { text: "", found: [] };
      isDecided = false;
      return;
    }
    const timer = setTimeout(() => void look(wanted), PAUSE_MS);
    return () => clearTimeout(timer);
  });

  async function look(wanted: string): Promise<void> {
    let found: FoundName[] = [];
    problem = "";
    try {
      found = await search(wanted);
    } catch (error) {
      problem = (error as Error).message;
    }
    if (wanted !== text) return;
    answer = { text: wanted, found };
    if (isDecided) run(shown[chosen]);
  }

  function run(command: Command | undefined): void {
    isDecided = false;
    if (!command) return;
    keyboard.open = "";
    command.run();
  }

  function type(): void {
    chosen = 0;
    isDecided = false;
    reveal();
  }

  function reveal(): void {
    document.getElementById(`${uid}-${chosen}`)?.scrollIntoView({ block: "nearest" });
  }

  function press(event: KeyboardEvent): void {
    const step = event.key === "ArrowDown" ? 1 : event.key === "ArrowUp" ? -1 : 0;
    if (step && shown.length) {
      event.preventDefault();
      chosen = (chosen + step + shown.length) % shown.length;
      reveal();
    } else if (event.key === "Enter") {
      event.preventDefault();
      // A fast typist presses Enter before the search results arrive: wait for them.
      if (text && answer.text !== text && !chosen && cluster.isLive && !outage) isDecided = true;
      else run(shown[chosen]);
    }
  }
</script>

<!-- A click on the backdrop has the dialog itself as its target. -->
<dialog
  {@attach modal}
  aria-label="Search or run a command"
  onclose={() => keyboard.open === "palette" && (keyboard.open = "")}
  onclick={(event) => event.target === event.currentTarget && (keyboard.open = "")}
>
  <div class="field">
    <input
      role="combobox"
      aria-label="Command, page, name or revision"
      aria-expanded="true"
      aria-controls="{uid}-list"
      aria-activedescendant={shown.length ? `${uid}-${chosen}` : undefined}
      placeholder="Search for a page, name, host, address or revision…"
      autocomplete="off"
      spellcheck="false"
      bind:value={typed}
      oninput={type}
      onkeydown={press}
    />
    <button type="button" onclick={() => (keyboard.open = "")}>Close</button>
  </div>
  <ul id="{uid}-list" role="listbox" aria-label="Commands">
    {#each shown as command, at (`${command.noun} ${command.words} ${at}`)}
      <!-- svelte-ignore a11y_click_events_have_key_events -- the field above has the keys -->
      <li
        id="{uid}-{at}"
        role="option"
        aria-selected={at === chosen}
        onclick={() => run(command)}
      >
        <span>
          {#if command.noun}<span class="small dim">{command.noun}</span>{" "}{/if}
          <span class:name={command.noun}>{command.words}</span>
        </span>
        <span class="small dim">{command.hint}</span>
      </li>
    {/each}
  </ul>
  <p class="small dim" role="status">
    {#if outage}<span data-fact="search-outage">Searching by name is unavailable, because {outage}.</span>
    {:else if text && answer.text !== text}Searching…
    {:else if problem}The search failed: {problem}
    {:else if text && !shown.length}No results for “{text}” {place.inNamespace}.{/if}
  </p>
</dialog>

<style>
  dialog {
    width: min(560px, calc(100vw - 24px));
    margin-top: 12vh;
    padding: 0;
  }

  .field {
    display: grid;
    grid-template-columns: 1fr max-content;
    gap: 8px;
    padding: 8px;
  }

  dialog::backdrop {
    background: rgb(0 0 0 / 35%);
  }

  ul {
    max-height: 50vh;
    padding: 0 8px;
    overflow-y: auto;
  }

  li {
    display: flex;
    justify-content: space-between;
    gap: 12px;
    padding: 6px 8px;
    border-radius: 6px;
    cursor: pointer;
  }

  li[aria-selected="true"] {
    background: var(--accent-weak);
  }

  p {
    padding: 0 16px 8px;
  }
</style>
