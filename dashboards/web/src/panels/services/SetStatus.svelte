<script lang="ts">
  import type { Instance } from "coordinator-sdk/protocol";

  import type { Confirmed } from "../../lib/destructive";
  import { requireEffect } from "../../state/change.svelte";
  import Confirm from "../../ui/Confirm.svelte";
  import Field from "../../ui/Field.svelte";

  interface Props {
    instance: Instance;
    status: string;
    /** Returns the current instances of the service. */
    instances: () => readonly Instance[];
    close: () => void;
  }

  let { instance, status, instances, close }: Props = $props();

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
  const serving = $derived(instances().filter((each) => each.status === "passing" || each.status === "warning"));
  const isFailing = $derived([instance.sources?.check, instance.sources?.probe].includes("critical"));

  async function act(client: Confirmed): Promise<string> {
    const { namespace, service, instance: id, sources } = instance;
    const now = instances().find((each) => each.instance === id);
    const isSame = !now || (["session", "address", "port"] as const).every((field) => now[field] === instance[field]);
    requireEffect(isSame, `${id} has meanwhile been registered again`);
    // Do not undo what another operator has done since the dialog opened.
    requireEffect(!now || now.sources?.operator === sources?.operator, `the status of ${id} has meanwhile become ${now?.status}`);
    const { changed } = await client.call("services.set_status", { namespace, service, instance: id, status, reason: reason.trim() });
    requireEffect(changed, `${id} already has this status`);
    if (status !== "passing") return `The status of ${id} was set to ${status}.`;
    return `${id} was returned to service${!now ? ", but is no longer registered" : isFailing ? ", but is failing its health check" : ""}.`;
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
    {:else if isFailing}
      This instance is failing its health check, so clients that discover <strong class="name">{instance.service}</strong>
      will not see it until the check passes.
    {:else}
      Clients that discover <strong class="name">{instance.service}</strong> will see this instance again.
    {/if}
    The status is stored in the cluster and survives member restarts.
  </p>
  {#if status !== "passing"}
    {#if serving.length === 1 && serving[0]!.instance === instance.instance}
      <p class="warn" data-fact="last-healthy">This is the last healthy instance, so clients will find none.</p>
    {/if}
    <Field maxlength={200} bind:value={reason}>Reason (shown next to the status)</Field>
  {/if}
</Confirm>
