/**
 * Simulates the members' peer ports. It tracks which member listens at which URL, so that one member's transport can
 * reach another's.
 */
import type { KnownCluster, PeerReceiver } from '@flotilla/store-server';
import type { Message, NodeId } from '@flotilla/raft';
import type { Process } from '../environment/process.ts';
import type { Network } from './network.ts';

export interface PeerEnd {
  /** The member's process. Its name is the name of its machine. */
  readonly process: Process;
  readonly id: NodeId;
  readonly clusterId: bigint;
  readonly receiver: PeerReceiver;
  /** Called before the member receives Raft messages. */
  readonly onDelivery?: (sender: PeerEnd, messages: readonly Message[]) => void;
}

/** The timeout for a joining member's request for the cluster's member list, in milliseconds. */
const askTimeoutMs = 1000;

export class PeerPorts {
  readonly network: Network;
  /** The name of the machine behind each peer URL. */
  readonly #hosts = new Map<string, string>();
  /** The listening member of each machine. */
  readonly #ends = new Map<string, PeerEnd>();
  /** The names of the machines without power. Connections to them time out instead of being refused. */
  readonly dark = new Set<string>();

  constructor(network: Network) {
    this.network = network;
  }

  /** Assigns a URL to a machine. */
  place(url: string, machine: string): void {
    this.#hosts.set(url, machine);
  }

  listen(end: PeerEnd): void {
    const { name } = end.process;
    this.#ends.set(name, end);
    end.process.onDeath(() => {
      if (this.#ends.get(name) === end) this.#ends.delete(name);
    });
  }

  end(machine: string): PeerEnd | undefined {
    return this.#ends.get(machine);
  }

  /** Returns the name of the machine behind the first URL, or an empty string if there is none. */
  host(urls: readonly string[]): string {
    return this.#hosts.get(urls[0] ?? '') ?? '';
  }

  /** Requests the cluster's member list from the member at `url`. */
  ask(process: Process, url: string): Promise<KnownCluster> {
    return this.call(process, { urls: [url], timeoutMs: askTimeoutMs }, ({ id, clusterId, receiver }) => ({
      from: id,
      clusterId,
      members: receiver.members(),
      isChanging: receiver.isChanging(),
    }));
  }

  /** Makes one call, without a link, to whichever member listens at the URLs. `serve` runs in that member's process. */
  call<T>(
    process: Process,
    { urls, timeoutMs }: { readonly urls: readonly string[]; readonly timeoutMs: number },
    serve: (end: PeerEnd) => T,
  ): Promise<T> {
    const there = this.host(urls);
    return new Promise((resolve, reject) => {
      const timeout = process.after(timeoutMs, () => reject(new Error('nobody answers')));
      const reply = (act: () => void): void =>
        this.network.throwAt(there, process.name, () =>
          process.take(() => {
            timeout.cancel();
            act();
          }),
        );
      this.network.throwAt(process.name, there, () => {
        const end = this.end(there);
        if (!end) return reply(() => reject(new Error('nobody listens')));
        end.process.take(() => {
          const answer = serve(end);
          reply(() => resolve(answer));
        });
      });
    });
  }
}
