/** Errors in the words of a form, instead of those of the API. */

import { hasCode } from "coordinator-sdk/connection";

export function messageOf(error: Error): string {
  if (hasCode(error, "future_revision")) return "This revision does not exist yet.";
  // The prefix is meant for etcd's clients, which match the whole text.
  const text = error.message.replace(/^etcdserver: (mvcc: )?/, "");
  // "current_password: is incorrect" becomes "The current password is incorrect."
  return text.replace(/^([a-z_]+): ((?:is|must) .*?)\.?$/, (_, field: string, rule: string) => `The ${field.replaceAll("_", " ")} ${rule}.`);
}
