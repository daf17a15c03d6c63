/** The names of holders and waiters: first the process, and then the owner if it adds information. */

import { process, type Process } from "./format";

type Party = Process & { owner: string };

/**
 * The owners that the SDKs generate: `Task-16#7` or `Thread-2#7` for a Python task or thread without a name, and a
 * random ID in TypeScript. Any other owner, such as `build#7`, may have been chosen by the user.
 */
const GENERATED = /^((Task-\d+|task|MainThread|Thread-\d+|ThreadPoolExecutor-[\d_]+|AnyIO worker thread|thread)#\d+|[0-9a-f]{16})$/;

function hasProcess({ application, host, pid }: Party): boolean {
  return Boolean(application || host || pid);
}

function meaningful(owner: string): string {
  return GENERATED.test(owner) ? "" : owner;
}

/** The application, host and process id; the owner if the client reported none of them. */
export function holderName(party: Party): string {
  return hasProcess(party) ? process(party) : party.owner;
}

/** The owner to show below `holderName`; empty if it adds nothing. */
export function ownerNote(party: Party): string {
  return hasProcess(party) ? meaningful(party.owner) : "";
}

/** Append an owner to the name of its process, unless the owner was generated. */
export function withOwner(name: string, owner: string): string {
  return meaningful(owner) ? `${name} (${owner})` : name;
}

/** The process and the owner on one line. */
export function fullName(party: Party): string {
  return withOwner(holderName(party), ownerNote(party));
}

/** Remove generated owners from a finding or event, which names a holder as `app on host (pid 7, owner)`. */
export function withoutTasks(text: string): string {
  return text.replace(/ \((?:(pid \d+), )?([^()]+)\)/g, (whole, pid, owner) => {
    if (meaningful(owner)) return whole;
    return pid ? ` (${pid})` : "";
  });
}
