<script lang="ts">
  import type { Instance } from "coordinator-sdk/protocol";

  import type { Confirmed } from "../../lib/destructive";
  import Confirm from "../../ui/Confirm.svelte";
  import Field from "../../ui/Field.svelte";

  let { instance, status, close }: { instance: Instance; status: string; close: () => void } = $props();

  const VERBS: Record<string, string> = {
    draining: "Drain",
    maintenance: "Start maintenance",
    passing: "Return to service",
  };
  const TITLES = $derived<Record<string, string>>({
    draining: `Drain ${instance.instance}?`,
    maintenance: `Start maintenance on ${instance.instance}?`,
    passing: `Return ${instance.instance} to service?`,
  });
  let reason = $state("");

  function act(client: Confirmed): Promise<unknown> {
    const { namespace, service, instance: id } = instance;
    return client.call("services.set_status", {
      ...{ namespace, service, instance: id, status },
      reason: reason.trim(),
    });
  }
</script>

<Confirm
  title={TITLES[status] ?? status}
  verb={VERBS[status] ?? status}
  isDanger={status !== "passing"}
  {act}
  {close}
>
  <p>
    {#if status === "draining"}
      Clients that discover <strong class="name">{instance.service}</strong> will no longer see this
      instance. The instance will stay registered and can finish its current work.
    {:else if status === "maintenance"}
      Clients that discover <strong class="name">{instance.service}</strong> will not see this instance
      until you return it to service, even if it reports that it is healthy. The instance will stay registered.
    {:else}
      Clients that discover <strong class="name">{instance.service}</strong> will see this instance again.
    {/if}
    The status is stored in the cluster and survives member restarts.
  </p>
  <Field maxlength={200} bind:value={reason}>Reason (shown next to the status)</Field>
</Confirm>
