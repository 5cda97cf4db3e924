/**
 * Reserves things that may have only one owner, such as addresses. Each reserved thing has a key in the store. The transaction that writes
 * the owner also checks and writes this key, so two owners can't get the same thing, on any number of API servers.
 */
import type { Randomness } from '@flotilla/base';
import { type EtcdClient, type Operation, prefixRange } from '@flotilla/etcd-client';
import type { Guard } from '../../store/guard.ts';

/** The candidates, numbered. */
export interface Candidates {
  readonly size: number;
  /** The index of the first candidate to draw. Candidates before it are drawn only when no other is free. */
  readonly drawnFrom: number;
  at(index: number): string;
}

export interface DrawOptions {
  /** Free things that must not be drawn. */
  readonly except?: Pick<ReadonlySet<string>, 'has'>;
  readonly signal: AbortSignal;
}

export interface Claim {
  /** The value of the key in the store. */
  readonly value: string | Uint8Array;
  /** Called when the thing already has an owner. @returns the error, or `retry` to draw another one. */
  taken(): Error | 'retry';
}

export interface Reservations {
  readonly prefix: string;
  /** Draws a free thing; undefined when none is left. It is reserved only by a transaction with the guard and operation of `take`. */
  draw(candidates: Candidates, options: DrawOptions): Promise<string | undefined>;
  take(thing: string, claim: Claim): { readonly guard: Guard; readonly operation: Operation };
  release(thing: string): Operation;
}

/** The number of random draws before the reserved things are listed. Most often, a random draw finds a free thing. */
const blindDraws = 4;

export interface ReservationsOptions {
  readonly client: EtcdClient;
  readonly prefix: string;
  readonly randomness: Randomness;
}

export function createReservations({ client, prefix, randomness }: ReservationsOptions): Reservations {
  const isFree = async (thing: string, signal: AbortSignal): Promise<boolean> => {
    const { count } = await client.kv.range({ key: prefix + thing, countOnly: true }, { signal });
    return count === 0;
  };

  return {
    prefix,
    async draw(candidates, { except = new Set(), signal }) {
      const { size, drawnFrom } = candidates;
      const drawn = (): number => drawnFrom + Math.floor(randomness.next() * (size - drawnFrom));
      for (let tries = 0; tries < blindDraws; tries++) {
        const thing = candidates.at(drawn());
        if (!except.has(thing) && (await isFree(thing, signal))) return thing;
      }
      const { kvs } = await client.kv.range({ ...prefixRange(prefix), keysOnly: true }, { signal });
      const taken = new Set(kvs.map(({ key }) => Buffer.from(key).toString().slice(prefix.length)));
      const start = drawn();
      // Try the candidates that may be drawn first, then those that are kept for explicit requests.
      for (let step = 0; step < size; step++) {
        const isRound = step < size - drawnFrom;
        const index = isRound ? drawnFrom + ((start - drawnFrom + step) % (size - drawnFrom)) : size - 1 - step;
        const thing = candidates.at(index);
        if (!taken.has(thing) && !except.has(thing)) return thing;
      }
      return undefined;
    },
    take(thing, { value, taken }) {
      const key = prefix + thing;
      const guard: Guard = {
        compares: [{ key, target: 'createRevision', result: 'equal', operand: 0 }],
        probes: [{ key, keysOnly: true }],
        verdict([found]) {
          if ((found ?? []).length === 0) return 'held';
          const rejection = taken();
          if (rejection === 'retry') return 'retry';
          throw rejection;
        },
      };
      return { guard, operation: { type: 'put', key, value } };
    },
    release: (thing) => ({ type: 'deleteRange', key: prefix + thing }),
  };
}
