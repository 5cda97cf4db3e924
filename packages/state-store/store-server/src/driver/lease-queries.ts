/**
 * Batches a follower's lease queries (renew and time-to-live) to the leader. While one message is in flight, new
 * queries are collected for the next message, because the call to the leader is the most expensive part of a renewal.
 *
 * A message carries one query and an optional list of further queries. A leader that does not support batches answers
 * only the first query, and the follower resends the rest.
 */
import { RpcError, StatusCode } from '@flotilla/wire';
import { decodeValue, encodeValue } from '../transport/frame.ts';
import type { PeerTransport } from '../transport/transport.ts';
import type { Leadership } from './leadership.ts';

export interface LeaseQuery {
  readonly kind: 'renew' | 'timeToLive';
  readonly id: bigint;
}

/**
 * The leader's response to a lease query. For an unknown lease, `ttlSeconds` is 0 in the response to a renewal, and -1
 * in the response to a time-to-live query.
 */
export interface LeaseAnswer {
  readonly ttlSeconds: number;
  readonly grantedTtlSeconds: number;
}

/** Maximum number of lease queries in one message to the leader, which is about 64 KiB. */
const mostAtOnce = 2048;

interface Waiting {
  readonly question: LeaseQuery;
  resolve(answer: LeaseAnswer): void;
  reject(error: unknown): void;
}

export class LeaseQueries {
  readonly #transport: Pick<PeerTransport, 'ask'>;
  readonly #leadership: Leadership;
  #waiting: Waiting[] = [];
  #asking = false;
  /** Aborted when the leader changes, because the old leader may never answer. */
  #leader = new AbortController();

  constructor({ transport, leadership }: { transport: Pick<PeerTransport, 'ask'>; leadership: Leadership }) {
    this.#transport = transport;
    this.#leadership = leadership;
    leadership.subscribe(() => this.stop());
  }

  /**
   * Sends a lease query to the leader as part of the next batch, and returns the response.
   * @throws RpcError or Error if the leader does not respond. The caller should retry.
   */
  ask(question: LeaseQuery): Promise<LeaseAnswer> {
    return new Promise((resolve, reject) => {
      this.#waiting.push({ question, resolve, reject });
      if (!this.#asking) void this.#askAll();
    });
  }

  /** Aborts the batch of queries that is in flight. */
  stop(): void {
    this.#leader.abort();
    this.#leader = new AbortController();
  }

  async #askAll(): Promise<void> {
    this.#asking = true;
    // Yield for one microtask, so that queries made at the same time share one message.
    await Promise.resolve();
    while (this.#waiting.length > 0) {
      const asked = this.#waiting.splice(0, mostAtOnce);
      try {
        const answers = await this.#askLeader(asked.map(({ question }) => question));
        for (const [i, { resolve }] of asked.entries()) {
          const answer = answers[i];
          if (answer) resolve(answer);
        }
        this.#waiting.unshift(...asked.slice(answers.length));
      } catch (error) {
        for (const { reject } of asked) reject(error);
      }
    }
    this.#asking = false;
  }

  async #askLeader(questions: readonly LeaseQuery[]): Promise<readonly LeaseAnswer[]> {
    const { leader } = this.#leadership;
    return decodeAnswers(await this.#transport.ask(leader, encodeQuestions(questions), this.#leader.signal));
  }
}

interface PlainQuestion {
  readonly kind: unknown;
  readonly id: unknown;
}

const plain = ({ kind, id }: LeaseQuery): PlainQuestion => ({ kind, id: id.toString() });

function encodeQuestions([first, ...more]: readonly LeaseQuery[]): Uint8Array {
  if (!first) throw new Error('empty lease query');
  return encodeValue(more.length === 0 ? plain(first) : { ...plain(first), more: more.map(plain) });
}

/**
 * Decodes a batch of lease queries from a follower.
 * @throws RpcError if the message is malformed.
 */
export function decodeQueries(bytes: Uint8Array): readonly LeaseQuery[] {
  const { more = [], ...first } = decodeValue(bytes);
  if (!Array.isArray(more) || more.length >= mostAtOnce) throw unknownQuestion();
  return [first, ...(more as readonly unknown[])].map(questionOf);
}

function questionOf(value: unknown): LeaseQuery {
  const { kind, id } = (value ?? {}) as PlainQuestion;
  if ((kind !== 'renew' && kind !== 'timeToLive') || typeof id !== 'string' || !/^-?\d{1,20}$/.test(id)) {
    throw unknownQuestion();
  }
  return { kind, id: BigInt(id) };
}

function unknownQuestion(): RpcError {
  return new RpcError(StatusCode.INVALID_ARGUMENT, 'malformed peer query');
}

export function encodeAnswers([first, ...more]: readonly LeaseAnswer[]): Uint8Array {
  return encodeValue(more.length === 0 ? { ...first } : { ...first, more });
}

function decodeAnswers(bytes: Uint8Array): readonly LeaseAnswer[] {
  const { more = [], ...first } = decodeValue(bytes);
  return [first, ...(more as readonly unknown[])].map((value) => {
    const { ttlSeconds, grantedTtlSeconds } = value as Record<string, unknown>;
    if (typeof ttlSeconds !== 'number' || typeof grantedTtlSeconds !== 'number')
      throw new Error('unrecognized response');
    return { ttlSeconds, grantedTtlSeconds };
  });
}
