/**
 * A follower's questions to the leader about leases. While one message is in flight, new questions are collected for
 * the next: the call to another member is the most expensive part of a renewal.
 *
 * A message names one lease and may name more. A leader that does not support several answers only the first, and the
 * others are asked again.
 */
import { RpcError, StatusCode } from '@flotilla/wire';
import { decodeValue, encodeValue } from '../transport/frame.ts';
import type { PeerTransport } from '../transport/transport.ts';
import type { Leadership } from './leadership.ts';

export interface LeaseQuery {
  readonly kind: 'renew' | 'timeToLive';
  readonly id: bigint;
}

/** The leader's answer about a lease; `ttlSeconds` is 0 (renew) or -1 (time to live) for an unknown one. */
export interface LeaseAnswer {
  readonly ttlSeconds: number;
  readonly grantedTtlSeconds: number;
}

/** The most questions about leases in one message to another member: some 64 KiB. */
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

  /** @throws RpcError or Error when the leader does not answer: ask again. */
  ask(question: LeaseQuery): Promise<LeaseAnswer> {
    return new Promise((resolve, reject) => {
      this.#waiting.push({ question, resolve, reject });
      if (!this.#asking) void this.#askAll();
    });
  }

  /** Gives up what is under way. */
  stop(): void {
    this.#leader.abort();
    this.#leader = new AbortController();
  }

  async #askAll(): Promise<void> {
    this.#asking = true;
    // Wait a moment, so that the questions of the same turn share the message.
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

/** @throws RpcError for bytes that are no question. */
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
