<!-- Shows a truncated text in full: in a tooltip for the mouse, in a line below after a touch. -->
<script lang="ts">
  const CUT = ".cut, .lines > *";

  let whole = $state("");

  /** The text that the pointer is on, if some of it is cut off. */
  function cutAt({ target }: Event): HTMLElement | null {
    const element = target instanceof Element ? target.closest<HTMLElement>(CUT) : null;
    return element && element.scrollWidth > element.clientWidth ? element : null;
  }

  function text(element: HTMLElement): string {
    return element.innerText.replace(/\s+/g, " ").trim();
  }

  function hover(event: PointerEvent): void {
    const element = cutAt(event);
    if (element && !element.title) element.title = text(element);
  }

  function touch(event: MouseEvent): void {
    const element = cutAt(event);
    // A link already leads to the full text.
    whole = element && !element.closest("a, button") ? text(element) : "";
  }
</script>

<svelte:window
  onpointerover={hover}
  onclick={touch}
  onkeydown={(event) => event.key === "Escape" && (whole = "")}
/>
<p role="status" class:shown={whole}>{whole}</p>

<style>
  .shown {
    max-height: 40vh;
    overflow: auto;
    border: 1px solid var(--control);
  }
</style>
