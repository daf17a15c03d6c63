<!-- Turns authentication on and off. -->
<script lang="ts">
  import { cluster } from "../../state/cluster.svelte";
  import { place } from "../../state/place.svelte";
  import { session } from "../../state/session.svelte";
  import Confirm from "../../ui/Confirm.svelte";
  import Field from "../../ui/Field.svelte";

  let { isOn, done }: { isOn: boolean; done: () => void } = $props();

  let isAsking = $state(false);
  let password = $state("");
  const may = $derived(!place.isPast && (!session.isOn || session.isRoot));

  async function act(): Promise<void> {
    if (isOn) await cluster.client.call("auth.disable", {});
    else {
      await cluster.client.call("auth.init", { password });
      await session.login("root", password);
    }
    password = "";
    await session.refresh();
    done();
  }
</script>

{#if may}
  <button type="button" class:danger={isOn} onclick={() => (isAsking = true)}>
    {isOn ? "Turn off…" : "Turn on…"}
  </button>
{/if}
{#if isAsking}
  <Confirm
    title={isOn ? "Turn authentication off?" : "Turn authentication on?"}
    verb={isOn ? "Turn off" : "Turn on"}
    name={isOn ? "turn off" : ""}
    isDanger={isOn}
    isReady={isOn || password.length > 0}
    {act}
    close={() => (isAsking = false)}
  >
    {#if isOn}
      <p>
        From then on whoever reaches a member may do everything, until it is turned on again. Users
        and roles are kept.
      </p>
    {:else}
      <p>
        This makes the user and the role root and denies everything that no role allows: clients
        without a login are refused from then on. You go on as root.
      </p>
      <Field type="password" autocomplete="new-password" bind:value={password}>Password for root</Field>
    {/if}
  </Confirm>
{/if}
