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

<Confirm title="Give {role} a right" verb="Give" isDanger={false} {isReady} {act} {close}>
  <label for="{uid}-action">What it may do</label>
  <select id="{uid}-action" bind:value={action}>
    <option value={KEYS}>use keys</option>
    {#each RIGHTS as right (right)}<option value={right}>{right}</option>{/each}
  </select>
  {#if action === KEYS}
    <label for="{uid}-access">Access</label>
    <select id="{uid}-access" bind:value={access}>
      {#each Object.entries(ACCESS) as [value, words] (value)}<option {value}>{words}</option>{/each}
    </select>
    <Field class="mono" bind:value={key}>Key</Field>
    <label><input type="checkbox" bind:checked={isPrefix} /> all keys that begin so</label>
  {:else}
    <Field class="mono" bind:value={namespace}>
      Namespace; <code>*</code> at the end for all that begin so
    </Field>
    <Field class="mono" bind:value={name}>Name, likewise</Field>
  {/if}
</Confirm>
