<!-- Filters instances by status; kept in the URL. -->
<script lang="ts">
  import { place } from "../../state/place.svelte";
  import { SIGNS, STATUSES } from "../../ui/statuses";

  const chosen = $derived(place.filters.get("status") ?? "");
</script>

<select
  aria-label="Instance status"
  value={chosen}
  onchange={(event) => place.filter("status", event.currentTarget.value)}
>
  <option value="">All statuses</option>
  {#each STATUSES as status (status)}<option value={status}>{SIGNS[status]} {status}</option>{/each}
</select>
