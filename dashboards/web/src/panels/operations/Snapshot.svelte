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
      One file with everything that is stored, as <code>coordctl snapshot restore</code> takes it. The
      member that serves this page goes on serving while it is made.
      {#if !may}Only root may download it: it contains everything.{/if}
    </p>
    {#if scheduled}
      <p data-fact="scheduled-backup" class:bad={scheduled.error}>
        {#if scheduled.saved_ms}
          Newest scheduled backup: {span(cluster.sample!.time_ms - scheduled.saved_ms)} ago, {size(scheduled.size_bytes)};
          {plural(scheduled.kept, "backup")} kept.
        {:else}There is no scheduled backup yet.{/if}
        {#if scheduled.error}The last attempt failed: {scheduled.error}{/if}
      </p>
    {/if}
    {#if may}
      <div><a class="button" href="/v1/maintenance/snapshot" download>Download a snapshot</a></div>
    {/if}
  </div>
</Card>
