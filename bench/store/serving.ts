/**
 * Waits for a store member to start serving. A member counts as serving when it reports a leader and completes a
 * linearizable read.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { type LeanConnection, callLean, connectLean } from './load/lean-client.ts';
import { emptyFrame, hasLeader, paths, rangeFrame } from './load/messages.ts';

const askAgainMs = 5;
/** How long to wait for a member to serve, so that a hung member fails the benchmark instead of blocking it forever. */
const timeoutMs = 120_000;

/**
 * Polls the member at `endpoint` until it reports a leader and completes a linearizable read.
 * @throws Error if that does not happen within two minutes
 */
export async function untilServes(endpoint: string): Promise<void> {
  const deadline = performance.now() + timeoutMs;
  const asker = new Asker(endpoint);
  try {
    while (!(await asker.isServed())) {
      if (performance.now() > deadline) throw new Error(`${endpoint} does not serve`);
      await delay(askAgainMs);
    }
  } finally {
    asker.close();
  }
}

/**
 * Probes whether a store member is serving. It reuses one connection for as long as possible, because accepting a new
 * connection for each probe would slow down the starting member.
 */
class Asker {
  readonly #endpoint: string;
  #connection: LeanConnection | undefined;

  constructor(endpoint: string) {
    this.#endpoint = endpoint;
  }

  async isServed(): Promise<boolean> {
    try {
      this.#connection ??= await connectLean(this.#endpoint);
      // Check for a leader before reading. A read sent while there is no leader completes late, after the member's
      // retry or timeout, and would inflate the measured time.
      if (!hasLeader(await callLean(this.#connection, paths.status, emptyFrame()))) return false;
      await callLean(this.#connection, paths.range, rangeFrame({ key: 'bench' }));
      return true;
    } catch {
      // The member is not listening yet or rejected the call, so it is not serving. The next probe reconnects.
      this.close();
      return false;
    }
  }

  close(): void {
    this.#connection?.close();
    this.#connection = undefined;
  }
}
