/** The members' URLs. */

import { invalid } from "../errors.ts";

/** Return an endpoint as an HTTP URL without a trailing slash or the WebSocket's path; undefined if it is not one. */
function normalize(endpoint: string): string | undefined {
  const text = endpoint.includes("://") ? endpoint.trim().replace(/^ws/, "http") : `http://${endpoint.trim()}`;
  if (!/^https?:/.test(text) || !URL.canParse(text)) return undefined;
  const url = new URL(text);
  return url.origin + url.pathname.replace(/(\/v1\/ws)?\/*$/, "");
}

const isSecure = (url: string) => url.startsWith("https:");

/** The endpoints that were given and those learned from the cluster, tried in turn. */
export class Endpoints {
  all: readonly string[];
  current: string;
  readonly given: readonly string[];
  /** The cluster that has announced the learned endpoints. */
  #cluster = "";

  constructor(endpoints: string | URL | readonly (string | URL)[]) {
    const list = typeof endpoints === "string" ? endpoints.split(",").filter((part) => part.trim()) : (endpoints ?? []);
    const given = Symbol.iterator in Object(list) ? (list as Iterable<unknown>) : [list];
    this.all = this.given = [...new Set(given)].map((endpoint) => {
      const url = (typeof endpoint === "string" || endpoint instanceof URL) && normalize(String(endpoint));
      if (!url) throw invalid("endpoints", `${JSON.stringify(endpoint)} is not an http or https URL`);
      return url;
    });
    const [first] = this.given;
    if (!first) throw invalid("endpoints", "must contain at least one member URL");
    this.current = first;
  }

  /** Replace the learned endpoints. A client that was given only TLS endpoints learns no others. */
  learn(endpoints: readonly string[], cluster: string): void {
    const learned = endpoints.flatMap((endpoint) => normalize(endpoint) ?? []);
    const allowed = this.given.every(isSecure) ? learned.filter(isSecure) : learned;
    if (allowed.length) this.all = [...new Set([...this.given, ...allowed])];
    this.#cluster = cluster;
  }

  /** Return the cluster that an endpoint must show before it gets a credential. A learned URL may lead elsewhere from here. */
  clusterToCheck(endpoint: string): string | undefined {
    return isSecure(endpoint) || this.given.includes(endpoint) ? undefined : this.#cluster;
  }

  /** Whether an endpoint may be a load balancer: it was given alone or in a pair, so not as a list of members. */
  mayBalance(endpoint: string): boolean {
    return this.given.length <= 2 && this.given.includes(endpoint);
  }

  advance(): void {
    this.current = this.all[(this.all.indexOf(this.current) + 1) % this.all.length] ?? this.current;
  }
}
