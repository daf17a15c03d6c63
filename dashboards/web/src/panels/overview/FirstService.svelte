<!-- How to register a first service, with a command for this cluster, namespace and user. -->
<script lang="ts">
  import { shellWord } from "../../lib/format";
  import { DEFAULT_NAMESPACE, place } from "../../state/place.svelte";
  import { session } from "../../state/session.svelte";
  import Card from "../../ui/Card.svelte";

  const command = $derived(
    [
      ...["coordctl", "--endpoints", location.origin],
      ...(session.user ? ["--user", session.user] : []),
      ...(place.namespace === DEFAULT_NAMESPACE ? [] : ["--namespace", place.namespace]),
      ...["service", "register", "orders", "127.0.0.1:8080"],
    ]
      .map(shellWord)
      .join(" "),
  );
</script>

<div class="first">
  <Card title="Register your first service">
    <div class="stack">
      <p>No services are registered. To register one, run this command in a terminal:</p>
      <pre class="pre" data-fact="first-service">{command}</pre>
      <p class="dim">
        The instance stays registered until you press <kbd>Ctrl</kbd> <kbd>C</kbd>. In a source checkout, use
        <code>.venv/bin/coordctl</code>. For Python, see the
        <a href="/manual/docs/getting-started.html">tutorial</a>.
      </p>
    </div>
  </Card>
</div>

<style>
  .first {
    grid-column: 1 / -1;
  }
</style>
