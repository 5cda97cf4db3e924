/** Manages the clients' connections to the store members, whose set changes during a chaos round. */
import { type TestClient, createTestClient } from '@flotilla/store-server/test/support/cluster';
import { openChannel, largestMessageBytes } from '@flotilla/wire';
import type { ChannelTarget } from '../network/network.ts';
import type { Stage } from '../testbed/testbed.ts';

export interface Called {
  readonly member: number;
  readonly client: TestClient;
}

export class Callers {
  readonly #stage: Stage;
  readonly #random: () => number;
  readonly #clients = new Map<number, TestClient>();

  /** @param random returns a random number in [0, 1) */
  constructor(stage: Stage, random: () => number) {
    this.#stage = stage;
    this.#random = random;
  }

  /** Returns a random member that clients may call, and its client. The member may be down or unreachable. */
  any(): Called {
    const { callable } = this.#stage;
    const member = callable[Math.floor(this.#random() * callable.length)] ?? 0;
    return { member, client: this.at(member) };
  }

  /** Returns the given member and its client, or a random member if clients may no longer call the given one. */
  preferably(member: number): Called {
    return this.#stage.callable.includes(member) ? { member, client: this.at(member) } : this.any();
  }

  at(member: number): TestClient {
    const known = this.#clients.get(member);
    if (known) return known;
    const client = openClient(this.#stage.endpointOf(member));
    this.#clients.set(member, client);
    return client;
  }

  close(): void {
    for (const client of this.#clients.values()) client.close();
    this.#clients.clear();
  }
}

export function openClient(target: ChannelTarget): TestClient {
  // Keep the default keepalive pings. Without them, a client would wait forever for a killed member whose final packets
  // were lost on a cut link. The reconnect backoff is short because members restart quickly.
  return createTestClient(openChannel({ ...target, maxReceiveBytes: largestMessageBytes, maxReconnectBackoffMs: 500 }));
}
