import type { ConsumerGroupInfo } from "coordinator-sdk/protocol";

import { requireEffect } from "../../state/change.svelte";
import { cluster } from "../../state/cluster.svelte";

/** Fail if a group has been deleted since the page showed it, even if another now has its name. */
export async function requireSame({ namespace, name, created_ms }: ConsumerGroupInfo): Promise<void> {
  const now = await cluster.client.call("consumers.get", { namespace, name });
  requireEffect(now.created_ms === created_ms, `${name} has been deleted and created again`);
}
