<script lang="ts">
  import type { Instance } from "coordinator-sdk/protocol";

  import { cluster } from "../../state/cluster.svelte";
  import Confirm from "../../ui/Confirm.svelte";
  import Field from "../../ui/Field.svelte";

  let { instance, status, close }: { instance: Instance; status: string; close: () => void } = $props();

  const VERBS: Record<string, string> = {
    draining: "Drain",
    maintenance: "Put into maintenance",
    passing: "Put back into traffic",
  };
  let reason = $state("");

  function act(): Promise<unknown> {
    const { namespace, service, instance: id } = instance;
    return cluster.client.call("services.set_status", {
      ...{ namespace, service, instance: id, status },
      reason: reason.trim(),
    });
  }
</script>

<Confirm
  title="{VERBS[status]}: {instance.instance}?"
  verb={VERBS[status] ?? status}
  isDanger={status !== "passing"}
  {act}
  {close}
>
  <p>
    {#if status === "draining"}
      Whoever discovers <strong class="name">{instance.service}</strong> is no longer given this
      instance. It stays registered and finishes what it has begun.
    {:else if status === "maintenance"}
      Whoever discovers <strong class="name">{instance.service}</strong> is no longer given this
      instance until somebody puts it back. It stays registered, even if it reports that it is healthy.
    {:else}
      Whoever discovers <strong class="name">{instance.service}</strong> is given this instance
      again.
    {/if}
    The status is kept by the cluster and outlives a restart of any member.
  </p>
  <Field maxlength={200} bind:value={reason}>Reason, shown beside the status</Field>
</Confirm>
