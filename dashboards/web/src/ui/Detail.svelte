<!-- The frame of an item's page: a link to its list, its name, and its findings. -->
<script lang="ts">
  import type { Snippet } from "svelte";

  import { panelOf } from "../state/panels";
  import { place } from "../state/place.svelte";
  import Findings from "./Findings.svelte";
  import Head from "./Head.svelte";
  import { problemsOf } from "./problems";

  interface Props {
    domain: string;
    name: string;
    summary?: Snippet;
    actions?: Snippet;
    children: Snippet;
  }

  let { domain, name, summary, actions, children }: Props = $props();

  const findings = $derived(problemsOf(domain, name));
</script>

<p><a href={place.listHref}>← {panelOf(domain)!.title}</a></p>
<Head title={name} isName {summary} {actions} />
<Findings {findings} />
{@render children()}
