<!-- Turns authentication on and off. -->
<script lang="ts">
  import { requireEffect } from "../../state/change.svelte";
  import { dialog } from "../../state/dialog.svelte";
  import { session } from "../../state/session.svelte";
  import { ask } from "../../ui/ask";
  import Password from "./Password.svelte";

  let { isOn, done }: { isOn: boolean; done: () => void } = $props();

  function turnOn(): void {
    dialog.open(Password, {
      title: "Turn on authentication?",
      verb: "Turn on",
      text: "This creates the user and the role “root”, or replaces that user's password. Clients will need credentials, and will be able to do only what their roles permit. You will be logged in as root.",
      label: "Password for root",
      act: async (client, password) => {
        await client.call("auth.init", { password });
        await session.login("root", password);
        return "Authentication was turned on.";
      },
    });
  }

  function turnOff(): void {
    ask({
      title: "Turn off authentication?",
      verb: "Turn off",
      name: "turn off",
      text: "Any client that can reach a member will have full access until you turn authentication on again. Users and roles will be kept.",
      act: async (client) => {
        requireEffect((await client.call("auth.status", {})).enabled, "authentication is already off");
        await client.call("auth.disable", {});
        await session.refresh();
        done();
        return "Authentication was turned off.";
      },
    });
  }
</script>

{#if session.canChange && (!session.isOn || session.isRoot)}
  <button type="button" class:danger={isOn} onclick={isOn ? turnOff : turnOn}>
    {isOn ? "Turn off authentication…" : "Turn on…"}
  </button>
{/if}
