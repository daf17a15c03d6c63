<!-- How to register a first service, with a command for this cluster, namespace and user. -->
<script lang="ts">
  import { EXAMPLE } from "../../lib/example";
  import { shellWord } from "../../lib/format";
  import { DEFAULT_NAMESPACE, href, place } from "../../state/place.svelte";
  import { session } from "../../state/session.svelte";
  import Card from "../../ui/Card.svelte";
  import Command from "../../ui/Command.svelte";
  import HelpLink from "../../ui/HelpLink.svelte";

  const command = $derived(
    [
      ...["coordctl", "--endpoints", location.origin],
      ...(session.user ? ["--user", session.user] : []),
      ...(place.namespace === DEFAULT_NAMESPACE ? [] : ["--namespace", place.namespace]),
      ...["service", "register", EXAMPLE, "127.0.0.1:8080"],
    ]
      .map(shellWord)
      .join(" "),
  );
</script>

<div class="first">
  <Card title="Register a service">
    <div class="stack">
      <p>
        No service {place.inNamespace} has an instance now.
        <a href={href("services")}>Earlier ones</a> stay listed after their programs end.
        To register one, run this command in a terminal:
      </p>
      <div data-fact="first-service"><Command text={command} /></div>
      <p class="dim">
        The instance stays registered until you press <kbd>Ctrl</kbd> <kbd>C</kbd>. In a source checkout, use
        <code>.venv/bin/coordctl</code>. For Python, see the
        <HelpLink path="/manual/docs/getting-started.html">tutorial</HelpLink> and the
        <HelpLink path="/manual/docs/guide/services.html">guide to services</HelpLink>.
      </p>
    </div>
  </Card>
</div>

<style>
  .first {
    grid-column: 1 / -1;
  }
</style>
