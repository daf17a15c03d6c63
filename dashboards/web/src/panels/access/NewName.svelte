<!-- Adds a user or a role. The cluster refuses a name that exists. -->
<script lang="ts">
  import type { Confirmed } from "../../lib/destructive";
  import { place } from "../../state/place.svelte";
  import Confirm from "../../ui/Confirm.svelte";
  import Field from "../../ui/Field.svelte";

  let { kind, close }: { kind: "user" | "role"; close: () => void } = $props();

  let name = $state("");
  let password = $state("");
  const invalid = $derived(!name.trim() ? "Enter a name." : name !== name.trim() && "A name must not begin or end with a space.");

  async function act(client: Confirmed): Promise<string> {
    if (kind === "user") await client.call("users.add", { user: name, password, no_password: !password });
    else await client.call("roles.add", { role: name });
    return `The ${kind} ${name} was added.`;
  }
</script>

<Confirm title="New {kind}" verb="Add {kind}" isDanger={false} {invalid} {act} after={() => place.go("access", [kind, name])} {close}>
  <Field autocapitalize="none" bind:value={name}>Name{kind === "user" ? "" : " (a new role has no permissions)"}</Field>
  {#if kind === "user"}
    <Field type="password" autocomplete="new-password" bind:value={password}>
      Password (leave empty if the user logs in only with a certificate or an API key)
    </Field>
  {/if}
</Confirm>
