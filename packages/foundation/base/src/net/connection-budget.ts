/**
 * Limits the number of file descriptors that client connections can occupy, so that a connection flood cannot crash the
 * process with EMFILE. All listeners and proxies in a process share one budget. A single client may use the whole
 * budget as long as no other client needs it.
 *
 * When the budget is exhausted, each new connection evicts a connection of the client that has the most.
 * Unauthenticated connections are evicted first. Among that client's connections, the one of median age is closed. The
 * reason is that on loopback, a flood has the same source address as the cluster's components, whose connections are
 * the oldest, and as kubectl, whose connection is the newest.
 */
import { assert } from '../assert.ts';
import { maxFileDescriptors } from '../file-descriptors.ts';

export interface BudgetRequest {
  /** Identifies the client. Connections with the same value are counted together. */
  readonly client: string;
  /** The number of file descriptors that the connection uses: normally 1, or 2 in a proxy. */
  readonly descriptors: number;
  /**
   * Called to close the connection when it is evicted. The connection's descriptors have already been returned to the
   * budget by then. This function is never called before `admit` returns.
   */
  readonly evict: () => void;
}

export interface BudgetLease {
  /** Marks the connection as authenticated, so that unauthenticated connections are evicted before it. */
  trust(): void;
  /** Returns the connection's descriptors to the budget. Idempotent. */
  release(): void;
}

export interface ConnectionBudget {
  admit(request: BudgetRequest): BudgetLease;
}

/**
 * The maximum number of descriptors for unauthenticated connections. It bounds memory use on systems with a very high
 * descriptor limit.
 */
const untrustedMaxDescriptors = 32_768;

/**
 * Creates a connection budget.
 * @param capacity the total number of file descriptors that connections may use
 */
export function createConnectionBudget(capacity: number): ConnectionBudget {
  const [untrusted, trusted] = [new Pool(), new Pool()];
  const release = (request: BudgetRequest): void => void (untrusted.delete(request) || trusted.delete(request));
  const isSpent = (wanted: number): boolean =>
    untrusted.descriptors + wanted > Math.min(capacity - trusted.descriptors, untrustedMaxDescriptors);
  return {
    admit(request) {
      while (isSpent(request.descriptors)) {
        // Reserve an eighth of the budget for unauthenticated connections, so that new clients have time to
        // authenticate. Below that share, evict an authenticated connection instead.
        const pool = untrusted.descriptors > Math.min(capacity, untrustedMaxDescriptors) / 8 ? untrusted : trusted;
        const victim = pool.victim();
        assert(victim !== undefined, 'a connection costs less than the whole budget');
        release(victim);
        victim.evict();
      }
      untrusted.add(request);
      return {
        trust: () => void (untrusted.delete(request) && trusted.add(request)),
        release: () => release(request),
      };
    },
  };
}

class Pool {
  descriptors = 0;
  /** Each client's connections, oldest first. */
  readonly #clients = new Map<string, Set<BudgetRequest>>();

  add(request: BudgetRequest): void {
    this.#clients.set(request.client, (this.#clients.get(request.client) ?? new Set<BudgetRequest>()).add(request));
    this.descriptors += request.descriptors;
  }

  delete(request: BudgetRequest): boolean {
    const held = this.#clients.get(request.client);
    if (!held?.delete(request)) return false;
    if (held.size === 0) this.#clients.delete(request.client);
    this.descriptors -= request.descriptors;
    return true;
  }

  victim(): BudgetRequest | undefined {
    let most = new Set<BudgetRequest>();
    for (const held of this.#clients.values()) if (held.size > most.size) most = held;
    return [...most][most.size >> 1];
  }
}

let budget: ConnectionBudget | undefined;

/**
 * Returns the process-wide connection budget, which is three quarters of the descriptor limit. The remainder is left
 * for files, child processes and outgoing connections.
 */
export function connectionBudget(): ConnectionBudget {
  return (budget ??= createConnectionBudget(maxFileDescriptors() * 0.75));
}
