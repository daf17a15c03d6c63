<!-- Deletes a consumer group, and with it the messages that only this group has kept. -->
<script lang="ts">
  import type { ConsumerGroupInfo } from "coordinator-sdk/protocol";

  import type { Confirmed } from "../../lib/destructive";
  import { plural } from "../../lib/format";
  import { read } from "../../state/resource.svelte";
  import Confirm from "../../ui/Confirm.svelte";
  import Excess from "../../ui/Excess.svelte";
  import { POLL_MS } from "./backlog";

  let { group, close }: { group: ConsumerGroupInfo; close: () => void } = $props();

  const target = $derived({ namespace: group.namespace, name: group.name });
  const excess = read("consumers.excess", () => target, { everyMs: POLL_MS });
  const current = read("consumers.get", () => target, { everyMs: POLL_MS });
  const { dead, hold } = $derived(current.value ?? group);

  async function act(client: Confirmed): Promise<string> {
    await client.call("consumers.remove", { ...target, if_created_ms: group.created_ms });
    return `The consumer group ${group.name} was deleted.`;
  }
</script>

<Confirm title="Delete {group.name}?" verb="Delete consumer group" name={group.name} isBlocked={excess.isLoading} {act} {close}>
  <p>
    This deletes the group, its positions and {plural(dead, "dead letter")}. Its consumers will
    receive an error. {#if hold}Retention and quotas can then delete the messages that it has not processed.{/if}
  </p>
  {#if hold}<Excess of={excess} />{/if}
</Confirm>
