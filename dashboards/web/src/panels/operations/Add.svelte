<script lang="ts">
  import { cluster } from "../../state/cluster.svelte";
  import Confirm from "../../ui/Confirm.svelte";
  import Field from "../../ui/Field.svelte";

  let { voters, close }: { voters: number; close: () => void } = $props();

  let name = $state("");
  let urls = $state("");
  let kind = $state<"ready" | "learner">("ready");
  const peers = $derived(urls.split(/[\s,]+/).filter(Boolean));

  function act(): Promise<unknown> {
    return cluster.client.call("members.add", {
      ...{ peer_urls: peers, name: name.trim(), is_learner: true },
      promote_when_ready: kind === "ready",
    });
  }
</script>

<Confirm title="Add a member" verb="Add member" isDanger={false} isReady={peers.length > 0} {act} {close}>
  <p>
    The cluster knows the member from now on; start it with <code>--initial-cluster-state existing</code>
    and an empty data directory, or with <code>--join</code>. It begins as a learner, which gets
    everything and does not count for the quorum of {voters} voters.
  </p>
  <Field class="mono" placeholder="http://10.0.0.4:2380" bind:value={urls}>
    Peer URLs, separated by commas
  </Field>
  <Field class="mono" bind:value={name}>Name (may be left to the member)</Field>
  <fieldset class="stack">
    <legend class="visually-hidden">What it becomes</legend>
    <label><input type="radio" bind:group={kind} value="ready" /> Promote it to a voter once it has caught up</label>
    <label><input type="radio" bind:group={kind} value="learner" /> A learner until somebody promotes it</label>
  </fieldset>
</Confirm>
