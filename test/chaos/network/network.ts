/**
 * The interface of the network between store members, which the testbed (`Stage`) uses. It has two implementations: TCP
 * proxies on loopback, and network namespaces.
 */
import type { StoreOptionValues } from '@flotilla/store-server';
import type { ChannelOptions } from '@flotilla/wire';

export type ChannelTarget = Pick<ChannelOptions, 'target' | 'tls'>;

/** The state of the one-way link from one member to another. */
export interface Link {
  /** True if the link is blocked. No traffic passes, and neither end gets an error. */
  held: boolean;
  delayMs: number;
}

/** The network location of one store member: its addresses, and how to start a process there. */
export interface Place {
  /** The member's command-line options for this location: its URLs, and its certificates if it uses TLS. */
  readonly options: Partial<StoreOptionValues>;
  /** The member's address for clients, and the CA that they trust. */
  readonly endpoint: ChannelTarget;
  /** The command prefix that runs a program at this location. Empty if no prefix is needed. */
  readonly launcher: readonly string[];
  /** Prepares the location. Call it before the member's process starts. */
  open(): Promise<void>;
  /** Closes the location. Call it after the member's process has exited. */
  shut(): Promise<void>;
}

/** Faults that affect all traffic of one member, as opposed to the faults of a single link. */
export interface CableFaults {
  /** Stops all traffic to and from a member, as if its cable were pulled. Returns a function that ends the fault. */
  unplug(name: string): () => void;
  /** Makes a member lose packets intermittently. Returns a function that ends the fault. */
  loseSome(name: string): () => void;
}

export interface Network {
  /**
   * The faults that affect a member's whole network interface, such as a pulled cable. Undefined if the members have no
   * interfaces of their own, as on loopback.
   */
  readonly cables: CableFaults | undefined;
  /**
   * Allocates a network location for the member `name`.
   * @param memberOf returns the name of the member whose process id satisfies `holds`
   */
  settle(name: string, memberOf: (holds: (pid: number) => boolean) => string | undefined): Promise<Place>;
  link(from: string, to: string): Link;
  /** Applies the current state of the links. Call it after changing a link. */
  update(): void;
  /** Drops the messages that are in flight between two members. */
  breakConnections(one: string, other: string): void;
  close(): Promise<void>;
}

/** The state of all links, keyed by the names of both ends. A link passes all traffic until a fault changes it. */
export class Links {
  readonly #links = new Map<string, Link>();

  of(from: string, to: string): Link {
    const name = `${from} ${to}`;
    const known = this.#links.get(name) ?? { held: false, delayMs: 0 };
    this.#links.set(name, known);
    return known;
  }
}
