<script lang="ts">
  import { plural, size, span } from "../../lib/format";
  import { storedLogin } from "../../lib/login";
  import { Change } from "../../state/change.svelte";
  import { cluster } from "../../state/cluster.svelte";
  import { session } from "../../state/session.svelte";
  import Card from "../../ui/Card.svelte";

  const PATH = "/v1/maintenance/snapshot";
  const change = new Change();
  const may = $derived(!session.isOn || session.isRoot);
  /** The leader's report on scheduled backups. */
  const scheduled = $derived(cluster.leader?.status?.backup);

  /** Download by script, because a link cannot send a token. */
  async function download(): Promise<string> {
    const answer = await cluster.client.get(PATH);
    const link = document.createElement("a");
    link.download = /filename="(.+?)"/.exec(answer.headers.get("content-disposition") ?? "")?.[1] ?? "snapshot.db";
    link.href = URL.createObjectURL(await answer.blob());
    link.click();
    URL.revokeObjectURL(link.href);
    return "The snapshot was downloaded.";
  }

  /** Without a token, the browser itself streams the file to disk. */
  function intercept(event: MouseEvent): void {
    if (!storedLogin() && event.detail < 2) return;
    event.preventDefault();
    if (event.detail < 2) void change.make(download);
  }
</script>

<Card title="Snapshot">
  <div class="stack">
    <p>
      A snapshot is a single file that contains all stored data. Restore it with <code>coordctl snapshot restore</code>.
      The member keeps serving requests during the download.
      {#if !may}Only users with the <code>root</code> role can download a snapshot.{/if}
    </p>
    {#if scheduled}
      <p data-fact="scheduled-backup" class:bad={scheduled.error}>
        {#if scheduled.saved_ms}
          Latest scheduled backup: {span(cluster.sample!.time_ms - scheduled.saved_ms)} ago, {size(scheduled.size_bytes)}
          ({plural(scheduled.kept, "backup")} retained).
        {:else}No scheduled backup has been taken yet.{/if}
        {#if scheduled.error}The last attempt failed: {scheduled.error}{/if}
      </p>
    {/if}
    {#if may && cluster.acceptsWrites}
      <div>
        <a class="button" href={cluster.origin + PATH} target="_blank" download onclick={intercept}>
          {change.isBusy ? "Downloading…" : "Download a snapshot"}
        </a>
      </div>
    {/if}
    {#if change.problem}<p class="bad" role="alert">The download failed: {change.problem}</p>{/if}
  </div>
</Card>
