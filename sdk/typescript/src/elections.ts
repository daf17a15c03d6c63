/** Elections: one leader among many candidates, with a fencing token for each term. */

import { type Data, encode, toText, withBytes } from "./bytes.ts";
import type { CallOptions } from "./connection/connection.ts";
import type { Context, ReadOptions } from "./context.ts";
import { hasCode } from "./errors.ts";
import type { ElectionLeader } from "./generated/protocol.ts";
import { type Grant, type GrantOptions, optionsAndCallback } from "./grants.ts";
import { openStream, type Source, type Stream, type StreamOptions } from "./streams.ts";
import { acquire } from "./waiting.ts";

export interface CampaignOptions extends GrantOptions {
  /** What the candidate proclaims once it is elected, such as its address. */
  value?: Data | undefined;
}

/** A leadership, while its callback runs. */
export interface Leadership extends Grant {
  /** Change the leader's value without a new election. */
  proclaim(value: Data, options?: CallOptions): Promise<void>;
}

/** The leader of an election, as others see it. */
export interface Leader {
  value: string;
  /** The value as bytes. */
  readonly bytes: Uint8Array;
  token: number;
  session: string;
  application: string;
  host: string;
  pid: number;
  since: Date;
}

export interface LeaderChange {
  revision: number;
  kind: "elected" | "proclaimed" | "vacant";
  /** Undefined while there is none. */
  leader: Leader | undefined;
}

type Callback<T> = (leadership: Leadership) => T | Promise<T>;

/** `client.elections`. */
export class Elections {
  readonly #context: Context;

  constructor(context: Context) {
    this.#context = context;
  }

  /**
   * Wait to be elected, run the callback, and resign when the callback has settled.
   *
   * @returns What the callback returns. Rejects with `leadership_lost` if the term ended while the callback ran.
   */
  campaign<T>(name: string, callback: Callback<T>): Promise<T>;
  campaign<T>(name: string, options: CampaignOptions, callback: Callback<T>): Promise<T>;
  async campaign<T>(name: string, second: CampaignOptions | Callback<T>, third?: Callback<T>): Promise<T> {
    const [options, callback] = optionsAndCallback<CampaignOptions, Callback<T>>(second, third);
    const ticket = await acquire(this.#context, "elections", name, toValue(options.value ?? ""), options);
    const proclaim = async (value: Data, callOptions?: CallOptions) => {
      if (!ticket.isHeld) ticket.grant.throwIfLost();
      try {
        await this.#context.connection.call("elections.proclaim", { ...ticket.proof, ...toValue(value) }, callOptions);
      } catch (error) {
        if (hasCode(error, "not_held")) ticket.lose(error.message);
        throw error;
      }
    };
    return ticket.hold(() => callback(Object.assign(ticket.grant, { proclaim })));
  }

  /** Read the leader; undefined if there is none. */
  async leader(name: string, options: ReadOptions = {}): Promise<Leader | undefined> {
    const { connection, namespace } = this.#context;
    const params = { namespace, name, serializable: options.serializable };
    return toLeader((await connection.call("elections.get", params, options)).leader);
  }

  /**
   * Stream the present state of an election, then every change. If history was compacted during an outage,
   * the stream continues with the present state.
   */
  observe(name: string, options: StreamOptions = {}): Promise<Stream<LeaderChange>> {
    const { connection, namespace } = this.#context;
    let seen = 0;
    const source: Source<"elections.observe", LeaderChange> = {
      op: "elections.observe",
      params: (credit) => ({ namespace, name, credit, start_revision: seen }),
      receive({ revision, kind, leader }, sink) {
        seen = revision;
        sink.spend(1);
        sink.push({ revision, kind: kind as LeaderChange["kind"], leader: toLeader(leader) }, leader?.value.length);
      },
      recover(error) {
        if (error.code === "compacted") seen = 0;
        return error.code === "compacted";
      },
    };
    return openStream(connection, source, options);
  }
}

function toValue(data: Data) {
  const [value, encoding] = encode("value", data);
  return { value, encoding };
}

function toLeader(leader: ElectionLeader | null): Leader | undefined {
  if (!leader) return undefined;
  const { value, encoding, token, session, application, host, pid } = leader;
  const since = new Date(leader.since_ms);
  return withBytes({ value: toText(value, encoding), token, session, application, host, pid, since }, value, encoding);
}
