<script lang="ts">
  import { hasCode } from "coordinator-sdk/connection";
  import type { Instance } from "coordinator-sdk/protocol";

  import type { Confirmed } from "../../lib/destructive";
  import { requireEffect } from "../../state/change.svelte";
  import Confirm from "../../ui/Confirm.svelte";
  import Field from "../../ui/Field.svelte";
  import { readInstance } from "./live-instances.svelte";
  import { afterReturn, causesOf, takesTraffic } from "./out-of-service";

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
  const serving = $derived(instances().filter((each) => takesTraffic(each.status)));
  const remaining = $derived(instance.sources && causesOf(afterReturn(instance.sources)));

  async function act(client: Confirmed): Promise<string> {
    const { namespace, service, instance: id, sources } = instance;
    const now = instances().find((each) => each.instance === id);
    const isSame = !now || (["session", "address", "port"] as const).every((field) => now[field] === instance[field]);
    requireEffect(isSame, `${id} has meanwhile been registered again`);
    const request = { namespace, service, instance: id, status, reason: reason.trim() };
    const expected = { if_operator: sources?.operator, if_host: sources?.host };
    const { changed } = await client.call("services.set_status", { ...request, ...expected }).catch((error: unknown) => {
      // Draining must also work during a rolling upgrade, when only the page can check for another operator's change.
      if (!hasCode(error, "upgrade_needed")) throw error;
      requireEffect(!now || now.sources?.operator === sources?.operator, `the status of ${id} has meanwhile become ${now?.status}`);
      return client.call("services.set_status", request);
    });
    const result = await readInstance(instance).then(describe, () => `the resulting status of ${id} could not be read`);
    requireEffect(changed, result);
    return `The change was saved: ${result}.`;
  }

  function describe(after: Instance | undefined): string {
    if (!after) return `${instance.instance} is no longer registered`;
    if (takesTraffic(after.status)) return `${after.instance} is in service`;
    const state = `${after.instance} ${after.status === "maintenance" ? "is in" : "is"} ${after.status}`;
    return after.status === status ? state : `${state} and takes no traffic, because ${causesOf(after.sources)}`;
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
    {:else if remaining}
      Clients that discover <strong class="name">{instance.service}</strong> will still not see this instance, because
      {remaining}.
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
