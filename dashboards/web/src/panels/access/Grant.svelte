<script lang="ts">
  import { base64Of, rangeBelow, utf8 } from "../../lib/bytes";
  import type { Confirmed } from "../../lib/destructive";
  import { requireEffect } from "../../state/change.svelte";
  import Confirm from "../../ui/Confirm.svelte";
  import Field from "../../ui/Field.svelte";
  import { ACCESS, fieldsOf, rangeOf, RIGHTS } from "../../lib/rights";

  let { role, done, close }: { role: string; done: () => void; close: () => void } = $props();
  const uid = $props.id();

  const KEYS = "keys";
  let action = $state<string>(KEYS);
  let access = $state<keyof typeof ACCESS>("read");
  let key = $state("");
  let isPrefix = $state(true);
  let isAll = $state(false);
  let namespace = $state("");
  let name = $state("");
  /** The list of permissions writes a prefix with a `*`, so the form accepts that too. */
  const prefix = $derived(key.replace(/\*$/, ""));
  const { hasNamespace, hasName } = $derived(fieldsOf(action));
  const domain = $derived({ action, namespace: hasNamespace ? namespace.trim() : "*", name: hasName ? name : "*" });
  const invalid = $derived.by(() => {
    if (action !== KEYS && !domain.namespace) return "Enter a namespace, or * for all.";
    if (action !== KEYS) return !domain.name && "Enter a name, or * for all.";
    if (isAll) return "";
    if (!prefix) return "A key is required, unless you select “All keys”.";
    return !isPrefix && prefix !== key && "To grant a prefix, select “Include all keys with this prefix”.";
  });

  async function act(client: Confirmed): Promise<string> {
    const { keys, domains } = await client.call("roles.get", { role });
    let granted = action;
    if (action === KEYS) {
      const right = { access, ...(isAll || isPrefix ? rangeBelow(utf8(isAll ? "" : prefix)) : { key }) };
      // As in etcd, a grant would replace the access that the role has to the same keys.
      const same = keys.find((each) => (["key", "range_end"] as const).every((end) => base64Of(each, end) === base64Of(right, end)));
      requireEffect(!same, `${role} can already ${same && ACCESS[same.access]} these keys; to change that, revoke it first`);
      await client.call("roles.grant", { role, key: right });
      granted = `${ACCESS[access]} access to ${rangeOf(right)}`;
    } else {
      const has = domains.some((each) => each.action === action && each.namespace === domain.namespace && each.name === domain.name);
      requireEffect(!has, `${role} already has this permission`);
      await client.call("roles.grant", { role, domain });
    }
    done();
    return `The role ${role} was granted ${granted}.`;
  }
</script>

<Confirm title="Grant a permission to {role}" verb="Grant" isDanger={false} {invalid} {act} {close}>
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
    <Field class="mono" disabled={isAll} bind:value={key}>Key</Field>
    <label><input type="checkbox" disabled={isAll} bind:checked={isPrefix} /> Include all keys with this prefix</label>
    <label><input type="checkbox" bind:checked={isAll} /> All keys</label>
  {:else}
    {#if hasNamespace}
      <Field class="mono" bind:value={namespace}>Namespace (end with <code>*</code> to match a prefix)</Field>
    {/if}
    {#if hasName}
      <Field class="mono" bind:value={name}>
        {action.startsWith("session:") ? "Application name" : "Name"} (end with <code>*</code> to match a prefix)
      </Field>
    {/if}
    {#if action === "topic:read"}
      <p>To give each user a topic, use a name such as <code>users.&lbrace;user&rbrace;</code>.</p>
    {/if}
  {/if}
</Confirm>
