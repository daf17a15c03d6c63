<!-- A link to the manual or the API explorer. It leads to the connected member, because the page's own may be down. -->
<script lang="ts">
  import type { Snippet } from "svelte";

  import { cluster } from "../state/cluster.svelte";

  let { path, children }: { path: string; children: Snippet } = $props();
</script>

<a href={cluster.origin + path} target="_blank">{@render children()}</a>
