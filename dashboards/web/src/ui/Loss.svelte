<!-- The state of a service or an election that has lost its last process. -->
<script lang="ts" module>
  import type { VanishedObject } from "coordinator-sdk/protocol";

  import { span } from "../lib/format";
  import { ticking } from "../state/ticking.svelte";
  import Since from "./Since.svelte";

  function label({ domain }: VanishedObject): string {
    return domain === "services" ? "No instances for" : "No leader for";
  }

  /** The text that the component shows, for a table's filter. */
  export function lossText(loss: VanishedObject): string {
    return `${label(loss)} ${span(ticking.now - loss.since_ms)}`;
  }
</script>

<script lang="ts">
  let { loss }: { loss: VanishedObject } = $props();
</script>

<strong class="bad" data-vanished={loss.name}>
  {label(loss)} <Since ms={loss.since_ms} />
</strong>

<style>
  strong {
    font-weight: 600;
  }
</style>
