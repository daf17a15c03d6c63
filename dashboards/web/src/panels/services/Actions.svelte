<!-- The buttons that take an instance out of service, or return it. -->
<script lang="ts">
  import type { Instance } from "coordinator-sdk/protocol";

  import { keepFocus } from "../../state/focus.svelte";

  let { instance, operate }: { instance: Instance; operate: (instance: Instance, status: string) => void } = $props();

  const LABELS = { passing: "Return to service…", draining: "Drain…", maintenance: "Start maintenance…" };
  const current = $derived(instance.status in LABELS ? instance.status : "passing");
  const choices = $derived(Object.entries(LABELS).filter(([status]) => status !== current));
  keepFocus(() => choices);
</script>

<span class="row">
  {#each choices as [status, label] (status)}
    <button type="button" class="small" onclick={() => operate(instance, status)}>
      {label}<span class="visually-hidden"> {instance.instance}</span>
    </button>
  {/each}
</span>

<style>
  .row {
    justify-content: flex-end;
    gap: 6px;
  }
</style>
