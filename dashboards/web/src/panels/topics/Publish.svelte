<script lang="ts">
  import { count } from "../../lib/format";
  import { Change, requireEffect } from "../../state/change.svelte";
  import { cluster } from "../../state/cluster.svelte";
  import { place } from "../../state/place.svelte";
  import { session } from "../../state/session.svelte";
  import { moment, parseMoment, zoneHint } from "../../state/times.svelte";
  import Field from "../../ui/Field.svelte";
  import { headerOf } from "./topics";

  let { name }: { name: string } = $props();

  let payload = $state("");
  let headers = $state("");
  let at = $state("");
  const change = new Change();

  function submit(event: SubmitEvent): void {
    event.preventDefault();
    void change.make(async () => {
      requireEffect(payload || headers.trim() || at, "enter a message");
      const answer = await cluster.client.call("topics.publish", {
        ...{ namespace: place.namespace, topic: name },
        ...{ payload, headers: headersOf(headers) },
        at_ms: at ? parseMoment(at) : 0,
      });
      payload = headers = at = "";
      return answer.sequence ? `Published as #${count(answer.sequence)}.` : `Scheduled for ${moment(answer.at_ms)}.`;
    });
  }

  function headersOf(text: string): Record<string, string> {
    const lines = text.split("\n").filter((line) => line.trim());
    const parsed = Object.fromEntries(lines.flatMap((line) => Object.entries(headerOf(line, /=|:\s/))));
    requireEffect(Object.keys(parsed).length === lines.length, "write each header once, as name=value");
    return parsed;
  }
</script>

<form onsubmit={submit}>
  <Field rows={3} bind:value={payload}>Message</Field>
  <Field rows={2} bind:value={headers}>Headers (one <code>name=value</code> per line)</Field>
  <Field type="datetime-local" step="1" bind:value={at}>Delay until{zoneHint()} (optional)</Field>
  <div class="row">
    {#if session.canChange}
      <button type="submit" disabled={change.isBusy}>Publish to {name}</button>
    {:else}
      <span class="dim">You can send this message when the cluster accepts writes again.</span>
    {/if}
    {#if change.problem}<span class="bad" role="alert">{change.problem}</span>{/if}
  </div>
</form>

<style>
  form {
    display: grid;
    gap: 6px;
    max-width: 640px;
  }
</style>
