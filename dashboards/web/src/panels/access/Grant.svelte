<script lang="ts">
  import { rangeBelow, utf8 } from "../../lib/bytes";
  import { cluster } from "../../state/cluster.svelte";
  import Confirm from "../../ui/Confirm.svelte";
  import Field from "../../ui/Field.svelte";
  import { ACCESS, RIGHTS } from "./rights";

  let { role, close }: { role: string; close: () => void } = $props();
  const uid = $props.id();

  const KEYS = "keys";
  let action = $state<string>(KEYS);
  let access = $state<keyof typeof ACCESS>("read");
  let key = $state("");
  let isPrefix = $state(true);
  let namespace = $state("*");
  let name = $state("*");
  const isReady = $derived(action !== KEYS || isPrefix || key !== "");

  function act(): Promise<unknown> {
    if (action !== KEYS) {
      return cluster.client.call("roles.grant", { role, domain: { action, namespace, name } });
    }
    const range = isPrefix ? rangeBelow(utf8(key)) : { key };
    return cluster.client.call("roles.grant", { role, key: { access, ...range } });
  }
</script>

<Confirm title="Grant a permission to {role}" verb="Grant" isDanger={false} {isReady} {act} {close}>
  <label for="{uid}-action">Action</label>
  <select id="{uid}-action" bind:value={action}>
    <option value={KEYS}>Key access</option>
    {#each RIGHTS as right (right)}<option value={right}>{right}</option>{/each}
  </select>
  {#if action === KEYS}
    <label for="{uid}-access">Access</label>
    <select id="{uid}-access" bind:value={access}>
      {#each Object.entries(ACCESS) as [value, words] (value)}<option {value}>{words}</option>{/each}
    </select>
    <Field class="mono" bind:value={key}>Key</Field>
    <label><input type="checkbox" bind:checked={isPrefix} /> Include all keys with this prefix</label>
  {:else}
    <Field class="mono" bind:value={namespace}>
      Namespace (end with <code>*</code> to match a prefix)
    </Field>
    <Field class="mono" bind:value={name}>Name (end with <code>*</code> to match a prefix)</Field>
    {#if action === "topic:read"}
      <p>To give each user a topic, use a name such as <code>users.&lbrace;user&rbrace;</code>.</p>
    {/if}
  {/if}
</Confirm>
