/**
 * Bounds the descriptors that clients can make this process hold, so that no flood ends it with EMFILE. All listeners
 * and proxies of a process share one budget. Any client may use all of it while nobody else needs it.
 *
 * When the budget is spent, a new connection displaces one of the client that holds the most. Unauthenticated
 * connections go first. Of that client's connections the one of median age is closed: on loopback a flood has the same
 * address as the cluster's components, whose connections are old, and as kubectl, whose connection is new.
 */
import { assert } from '../assert.ts';
import { maxFileDescriptors } from '../file-descriptors.ts';

export interface BudgetRequest {
  /** Connections with the same name count as one client's. */
  readonly client: string;
  /** The descriptors that the connection costs: 2 in a proxy. */
  readonly descriptors: number;
  /** Closes the connection, which is already released. Never called before `admit` returns. */
  readonly evict: () => void;
}

export interface BudgetLease {
  /** Marks the connection as authenticated. */
  trust(): void;
  /** Idempotent. */
  release(): void;
}

export interface ConnectionBudget {
  admit(request: BudgetRequest): BudgetLease;
}

/** Bounds memory where the descriptor limit is huge. */
const untrustedMaxDescriptors = 32_768;

/** @param capacity in descriptors */
export function createConnectionBudget(capacity: number): ConnectionBudget {
  const [untrusted, trusted] = [new Pool(), new Pool()];
  const release = (request: BudgetRequest): void => void (untrusted.delete(request) || trusted.delete(request));
  const isSpent = (wanted: number): boolean =>
    untrusted.descriptors + wanted > Math.min(capacity - trusted.descriptors, untrustedMaxDescriptors);
  return {
    admit(request) {
      while (isSpent(request.descriptors)) {
        // An eighth stays open to new connections, which need time to authenticate.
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

/** This process's budget: three quarters of its descriptors. The rest is for its own files, children and clients. */
export function connectionBudget(): ConnectionBudget {
  return (budget ??= createConnectionBudget(maxFileDescriptors() * 0.75));
}
