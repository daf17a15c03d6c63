<!-- Says how many messages a change will delete. -->
<script lang="ts">
  import { hasCode } from "coordinator-sdk/connection";
  import type { Excess } from "coordinator-sdk/protocol";

  import { count, plural } from "../lib/format";
  import type { Resource } from "../state/resource.svelte";
  import Loaded from "./Loaded.svelte";

  let { of }: { of: Resource<Excess> } = $props();
</script>

<div data-fact="excess" aria-live="polite">
  {#if hasCode(of.error, "not_found")}
    <p class="warn">It has been deleted since this dialog was opened.</p>
  {:else}
    <Loaded {of}>
      {#snippet children({ messages, held })}
        {#if messages}
          <p class="warn">
            <strong>{plural(messages, "stored message")} beyond the retention limits will be deleted.</strong>
            {#if held}Up to {count(held)} of them will stay until the consumer groups that hold them have processed them.{/if}
          </p>
        {:else}
          <p>No stored message is beyond the retention limits now.</p>
        {/if}
      {/snippet}
    </Loaded>
  {/if}
</div>
