/** The network between members, as the stage uses it: proxies on loopback implement it, and so do namespaces. */
import type { BrainOptionValues } from '@flotilla/brain';
import type { ChannelOptions } from '@flotilla/wire';

export type ChannelTarget = Pick<ChannelOptions, 'target' | 'tls'>;

/** The state of the way from one member to another. */
export interface Link {
  /** Nothing passes, and nobody is told. */
  held: boolean;
  delayMs: number;
}

/** The place of one member. */
export interface Place {
  /** The flags that say so: URLs, and certificates if it has any. */
  readonly options: Partial<BrainOptionValues>;
  /** The member's address for clients, and the CA that they trust. */
  readonly endpoint: ChannelTarget;
  /** The command that runs a program there; none where it needs none. */
  readonly launcher: readonly string[];
  /** To be called before a process is started there. */
  open(): Promise<void>;
  /** To be called after it has ended. */
  shut(): Promise<void>;
}

/** Faults of a whole place, besides those of its links. */
export interface CableFaults {
  /** Nothing comes or goes, as when the cable is pulled. Undone by what it returns. */
  unplug(name: string): () => void;
  /** Again and again packets are lost for a moment. Undone by what it returns. */
  loseSome(name: string): () => void;
}

export interface Network {
  /** Undefined where there are no cables. */
  readonly cables: CableFaults | undefined;
  /** @param memberOf tells whose process a process is */
  settle(name: string, memberOf: (holds: (pid: number) => boolean) => string | undefined): Promise<Place>;
  link(from: string, to: string): Link;
  /** To be called when links changed. */
  update(): void;
  /** Loses the messages that are on their way between two members. */
  breakConnections(one: string, other: string): void;
  close(): Promise<void>;
}

/** Links by the names of both ends; all pass unless somebody changes them. */
export class Links {
  readonly #links = new Map<string, Link>();

  of(from: string, to: string): Link {
    const name = `${from} ${to}`;
    const known = this.#links.get(name) ?? { held: false, delayMs: 0 };
    this.#links.set(name, known);
    return known;
  }
}
