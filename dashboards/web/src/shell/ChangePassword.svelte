<!-- Lets the logged-in user change their own password. -->
<script lang="ts">
  import { session } from "../state/session.svelte";
  import Confirm from "../ui/Confirm.svelte";
  import Field from "../ui/Field.svelte";

  let { close }: { close: () => void } = $props();

  let current = $state("");
  let password = $state("");
  let repeated = $state("");
  const invalid = $derived(
    !current || !password ? "Enter the current and the new password." : password !== repeated && "The new passwords do not match.",
  );
</script>

<Confirm
  title="Change your password"
  verb="Change password"
  isDanger={false}
  {invalid}
  act={(client) => session.changePassword(client, current, password).then(() => "Your password was changed.")}
  {close}
>
  <p>You will be logged out everywhere else. Your API keys will remain valid.</p>
  <Field type="password" autocomplete="current-password" bind:value={current}>Current password</Field>
  <Field type="password" autocomplete="new-password" bind:value={password}>New password</Field>
  <Field type="password" autocomplete="new-password" bind:value={repeated}>Confirm password</Field>
</Confirm>
