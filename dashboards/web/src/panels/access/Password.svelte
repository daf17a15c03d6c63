<!-- Asks for a new password. -->
<script lang="ts">
  import type { Confirmed } from "../../lib/destructive";
  import Confirm from "../../ui/Confirm.svelte";
  import Field from "../../ui/Field.svelte";

  interface Props {
    title: string;
    verb: string;
    text: string;
    label: string;
    act: (client: Confirmed, password: string) => Promise<string>;
    close: () => void;
  }

  let { label, act, ...question }: Props = $props();

  let password = $state("");
</script>

<Confirm {...question} isDanger={false} invalid={!password && "Enter a password."} act={(client) => act(client, password)}>
  <Field type="password" autocomplete="new-password" bind:value={password}>{label}</Field>
</Confirm>
