<!-- The cells of one instance, in the columns that its service's page gives them. -->
<script lang="ts">
  import type { Instance } from "coordinator-sdk/protocol";

  import { href } from "../../state/place.svelte";
  import Since from "../../ui/Since.svelte";
  import { SIGNS } from "../../ui/statuses";

  interface Props {
    instance: Instance;
    /** Asks for another status; absent where that is not allowed. */
    operate?: ((status: string) => void) | undefined;
  }

  let { instance, operate }: Props = $props();

  const address = $derived.by(() => {
    const host = instance.address.includes(":") ? `[${instance.address}]` : instance.address;
    return instance.port ? `${host}:${instance.port}` : host;
  });
  const isIdle = $derived(instance.status === "draining" || instance.status === "maintenance");
  /** Tags and metadata, and every field that has no place of its own on the line. */
  const notes = $derived.by(() => {
    const { namespace, service, instance: _, session, address, port, zone, version, ...others } = instance;
    const { tags, metadata, weight, status, status_reason, registered_ms, revision, sources, ...fields } = others;
    const named = Object.entries<unknown>({ ...fields, ...metadata }).filter(([, value]) => value);
    const text = (value: unknown) => (typeof value === "object" ? JSON.stringify(value) : value);
    return [...tags, ...named.map(([key, value]) => `${key}=${text(value)}`)];
  });
</script>

<span class="lines {instance.status}" data-instance={instance.instance} data-status={instance.status}>
  <span>
    <span aria-hidden="true">{SIGNS[instance.status] ?? "?"}</span>
    <span class="small">{instance.status}</span>
  </span>
  {#if instance.status_reason}<span class="small dim">{instance.status_reason}</span>{/if}
</span>
<span class="lines">
  <a
    class="name"
    href={href("services", [instance.service], new URLSearchParams({ instance: instance.instance }))}
    ><strong>{instance.instance}</strong></a
  >
  <span class="name small thin">{address}</span>
  <span class="small dim">
    for <Since ms={instance.registered_ms} /> ·
    {#if /^0+$/.test(instance.session)}
      permanent
    {:else}
      <a class="name" href={href("sessions", [instance.session])}>session</a>
    {/if}
  </span>
</span>
<span class="cut name wide">{address}</span>
<span class="cut small dim wide">
  {instance.zone}{instance.zone && instance.version ? " · " : ""}{instance.version}
  {#if instance.weight !== 1}· weight {instance.weight}{/if}
</span>
<span class="cut wide" title={notes.join(", ")}>
  {#each notes.slice(0, 6) as note, at (at)}<span class="tag">{note}</span>{" "}{/each}
</span>
<span class="acts">
  {#if operate}
    {#if isIdle}
      <button type="button" class="small" onclick={() => operate("passing")}>
        Back<span class="visually-hidden"> into traffic: {instance.instance}</span>
      </button>
    {:else}
      <button type="button" class="small" onclick={() => operate("draining")}>
        Drain…<span class="visually-hidden"> {instance.instance}</span>
      </button>
      <button type="button" class="small wide" onclick={() => operate("maintenance")}>
        Maintain…<span class="visually-hidden"> {instance.instance}</span>
      </button>
    {/if}
  {/if}
</span>

<style>
  .acts {
    display: flex;
    gap: 6px;
  }

  @media (min-width: 901px) {
    .thin {
      display: none;
    }
  }
</style>
