/**
 * Simulates the members' peer ports. It tracks which member listens at which URL, so that one member's transport can
 * reach another's.
 */
import type { KnownCluster, PeerReceiver } from '@flotilla/brain';
import type { NodeId } from '@flotilla/raft';
import type { Process } from '../environment/process.ts';
import type { Network } from './network.ts';

export interface PeerEnd {
  /** The member's process. Its name is the name of its machine. */
  readonly process: Process;
  readonly receiver: PeerReceiver;
}

/** The timeout for a joining member's request for the cluster's member list, in milliseconds. */
const askTimeoutMs = 1000;

export class PeerPorts {
  readonly network: Network;
  /** The name of the machine behind each peer URL. */
  readonly #hosts = new Map<string, string>();
  readonly #ends = new Map<NodeId, PeerEnd>();
  /** The names of the machines without power. Connections to them time out instead of being refused. */
  readonly dark = new Set<string>();
  readonly #clusterId: bigint;

  constructor(network: Network, clusterId: bigint) {
    this.network = network;
    this.#clusterId = clusterId;
  }

  /** Assigns a URL to a machine. */
  place(url: string, machine: string): void {
    this.#hosts.set(url, machine);
  }

  listen(id: NodeId, end: PeerEnd): void {
    this.#ends.set(id, end);
    end.process.onDeath(() => {
      if (this.#ends.get(id) === end) this.#ends.delete(id);
    });
  }

  end(id: NodeId): PeerEnd | undefined {
    return this.#ends.get(id);
  }

  /** Returns the name of the machine behind the first URL, or an empty string if there is none. */
  host(urls: readonly string[]): string {
    return this.#hosts.get(urls[0] ?? '') ?? '';
  }

  /** Requests the cluster's member list from the member at `url`. */
  ask(process: Process, url: string): Promise<KnownCluster> {
    const there = this.host([url]);
    return new Promise((resolve, reject) => {
      const timeout = process.after(askTimeoutMs, () => reject(new Error('nobody answers')));
      const reply = (act: () => void): void =>
        this.network.throwAt(there, process.name, () =>
          process.take(() => {
            timeout.cancel();
            act();
          }),
        );
      this.network.throwAt(process.name, there, () => {
        const [from, end] = [...this.#ends].find(([, one]) => one.process.name === there) ?? [];
        if (from === undefined || !end) return reply(() => reject(new Error('nobody listens')));
        end.process.take(() => {
          const members = end.receiver.members();
          const isChanging = end.receiver.isChanging();
          reply(() => resolve({ from, clusterId: this.#clusterId, members, isChanging }));
        });
      });
    });
  }
}
