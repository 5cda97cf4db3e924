/** Counts the memory that one request holds against its user, its priority level and the server. */
import type { Flow } from './classify.ts';
import { type ClientMemory, smallBytes } from '../request/client-memory.ts';
import type { PriorityLevel } from './priority-level.ts';

/** Maximum memory that one user's requests hold in a priority level. A single response may exceed this limit. */
const userMaxBytes = 128 * 1024 * 1024;
/** A priority level that holds less than this is never refused memory, so that other levels can't shut it out. */
const levelLeastBytes = 4 * 1024 * 1024;

export interface Payers {
  readonly memory: ClientMemory;
  readonly level: PriorityLevel;
  readonly flow: Flow;
  /** The name under which the user is limited. */
  readonly owner: string;
  /** This process's fraction of the user's limit. */
  readonly share: number;
}

export class Account {
  /** Undefined once the request has ended. Nothing is counted then, because nothing would release it. */
  #payers: Payers | undefined;
  #bytes = 0;

  constructor(payers: Payers) {
    this.#payers = payers;
  }

  /** Returns true if the request may hold `bytes` more. */
  admits(bytes: number): boolean {
    if (!this.#payers || bytes <= 0 || this.#bytes + bytes <= smallBytes) return true;
    const { memory, level, flow, owner, share } = this.#payers;
    if (level.heldBytes - this.#bytes < levelLeastBytes) return true;
    const own = level.heldBy.get(owner) ?? 0;
    const isByUser = flow.schema.spec.distinguisherMethod?.type === 'ByUser';
    const fitsUser = !isByUser || own - this.#bytes <= smallBytes || own + bytes <= userMaxBytes * share;
    return fitsUser && memory.fitsMessage(bytes);
  }

  add(bytes: number): void {
    if (!this.#payers || bytes === 0) return;
    const { memory, level, owner } = this.#payers;
    this.#bytes += bytes;
    level.hold(owner, bytes);
    memory.addMessage(bytes);
  }

  close(): void {
    this.add(-this.#bytes);
    this.#payers = undefined;
  }
}
