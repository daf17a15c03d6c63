<!-- All users or all roles, each a link to its page, and a way to add one. -->
<script lang="ts">
  import { EXAMPLE } from "../../lib/example";
  import { dialog } from "../../state/dialog.svelte";
  import { href } from "../../state/place.svelte";
  import { read } from "../../state/resource.svelte";
  import { session } from "../../state/session.svelte";
  import Card from "../../ui/Card.svelte";
  import List from "../../ui/List.svelte";
  import NewName from "./NewName.svelte";
  import RolesOf from "./RolesOf.svelte";

  let { kind }: { kind: "user" | "role" } = $props();

  const isUser = $derived(kind === "user");
  const title = $derived(isUser ? "Users" : "Roles");
  // svelte-ignore state_referenced_locally -- each kind has a list of its own
  const answer = read(`${kind}s.list`, undefined, { everyMs: 3_000 });
  const names = $derived(Object.values(answer.value ?? {}).find(Array.isArray) as string[] ?? []);
</script>

{#snippet roles(user: string)}<RolesOf {user} />{/snippet}

<Card {title}>
  {#snippet aside()}
    {#if session.mayChange("auth:admin")}
      <button type="button" class="small" onclick={() => dialog.open(NewName, { kind })}>New {kind}…</button>
    {/if}
  {/snippet}
  <List
    of={answer}
    items={names}
    columns={[{ title: "Name", kind: "name", value: (name: string) => name }, ...(isUser ? [{ title: "Roles", cell: roles }] : [])]}
    href={(name) => href("access", [kind, name])}
    keyOf={(name) => name}
    label={title}
    noun={kind}
    none="There are no {kind}s."
    command={isUser ? `coordctl user add ${EXAMPLE}` : `coordctl role add ${EXAMPLE}`}
    step={10}
  />
</Card>
