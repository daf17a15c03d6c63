<script lang="ts">
  import { plural, size, span } from "../../lib/format";
  import { cluster } from "../../state/cluster.svelte";
  import { session } from "../../state/session.svelte";
  import Card from "../../ui/Card.svelte";

  const may = $derived(!session.isOn || session.isRoot);
  const members = $derived(cluster.sample?.members ?? []);
  /** The leader's report on scheduled backups. */
  const scheduled = $derived(
    members.find(({ member }) => member.member === cluster.sample?.leader)?.status?.backup,
  );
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
      <div><a class="button" href="/v1/maintenance/snapshot" download>Download a snapshot</a></div>
    {/if}
  </div>
</Card>
