<script lang="ts">
  import type { Confirmed } from "../../lib/destructive";
  import { plural } from "../../lib/format";
  import Confirm from "../../ui/Confirm.svelte";
  import Field from "../../ui/Field.svelte";

  let { voters, done, close }: { voters: number; done: () => void; close: () => void } = $props();

  let name = $state("");
  let urls = $state("");
  let kind = $state<"ready" | "learner">("ready");
  const peers = $derived(urls.split(/[\s,]+/).filter(Boolean));

  async function act(client: Confirmed): Promise<string> {
    await client.call("members.add", {
      ...{ peer_urls: peers, name: name.trim(), is_learner: true },
      promote_when_ready: kind === "ready",
    });
    done();
    return "The member was added, and can be started.";
  }
</script>

<Confirm title="Add a member" verb="Add member" isDanger={false} invalid={!peers.length && "Enter a peer URL."} {act} {close}>
  <p>
    After you add the member, start it with <code>--join</code>, or with an empty data directory and
    <code>--initial-cluster-state existing</code>. It will join as a learner, which receives all data but does not
    vote. The cluster currently has {plural(voters, "voter")}.
  </p>
  <Field class="mono" placeholder="http://10.0.0.4:2380" bind:value={urls}>
    Peer URLs, separated by commas
  </Field>
  <Field class="mono" bind:value={name}>Name (optional)</Field>
  <fieldset class="stack">
    <legend class="visually-hidden">Promotion</legend>
    <label><input type="radio" bind:group={kind} value="ready" /> Promote it to a voter once it has caught up</label>
    <label><input type="radio" bind:group={kind} value="learner" /> Keep it as a learner until it is promoted manually</label>
  </fieldset>
</Confirm>
