<!-- A resource's data, or its state: loading or failed. -->
<script lang="ts" generics="T">
  import { CoordinatorError } from "coordinator-sdk/connection";
  import type { Snippet } from "svelte";

  import { cluster } from "../state/cluster.svelte";
  import type { Resource } from "../state/resource.svelte";

  let { of, children }: { of: Resource<T>; children: Snippet<[T]> } = $props();

  const refusal = $derived(of.error instanceof CoordinatorError ? of.error : null);
</script>

{#if of.error}
  <div class="failed row between" role="alert">
    <p>
      {#if refusal?.code === "permission_denied"}
        You do not have permission to view this: {refusal.message}
      {:else if refusal?.code === "compacted"}
        This revision has been compacted: {refusal.message}
      {:else}
        The data could not be loaded: {of.error.message}
      {/if}
      <span class="small">
        {refusal ? `${refusal.code} · ` : ""}member <code>{cluster.hello?.member_name ?? "unknown"}</code>
      </span>
    </p>
    <button type="button" class="small" onclick={() => of.reload()}>Retry</button>
  </div>
{/if}
{#if of.value !== undefined}
  <div class="content">{@render children(of.value)}</div>
{:else if !of.error}
  <div class="waiting" aria-busy="true">
    <span class="visually-hidden">Loading</span>
    <i></i><i></i><i></i>
  </div>
{/if}

<style>
  .content {
    display: contents;
  }

  .failed {
    gap: 8px;
    padding: 10px 12px;
    border-radius: 6px;
    background: var(--bad-weak);
    overflow-wrap: anywhere;
  }

  .failed .small {
    display: block;
    color: var(--fg-2);
  }

  .waiting {
    display: grid;
    gap: 10px;
    padding: 8px 0;
    opacity: 0;
    animation: appear 0.2s 0.15s forwards;
  }

  .waiting i {
    height: 14px;
    border-radius: 4px;
    background: var(--sunken);
  }

  .waiting i:nth-of-type(2) {
    width: 80%;
  }

  .waiting i:nth-of-type(3) {
    width: 60%;
  }

  @keyframes appear {
    to {
      opacity: 1;
    }
  }
</style>
