/**
 * Reserves values that may have only one owner, such as cluster IPs and node ports. Each reserved value has a key in
 * the store. The transaction that writes the owner also checks and writes this key, so two owners cannot get the same
 * value, with any number of API servers.
 */
import type { Randomness } from '@flotilla/base';
import { type EtcdClient, type Operation, prefixRange } from '@flotilla/store-client';
import type { Guard } from '../../store/guard.ts';

/** An indexed range of values that can be allocated. */
export interface Candidates {
  readonly size: number;
  /**
   * The first index that automatic allocation chooses from. Lower indexes are chosen only when no other value is free.
   */
  readonly drawnFrom: number;
  at(index: number): string;
}

export interface DrawOptions {
  /** Values that must not be chosen even if they are free. */
  readonly except?: Pick<ReadonlySet<string>, 'has'>;
  readonly signal: AbortSignal;
}

export interface Claim {
  /** The content to store under the reservation's key. */
  readonly value: string | Uint8Array;
  /** Called if the value is already reserved. Returns the error to throw, or `retry` to choose another value. */
  taken(): Error | 'retry';
}

export interface Reservations {
  readonly prefix: string;
  /**
   * Chooses a free value, or returns undefined if none is left. The value is not reserved until a transaction commits
   * the guard and operation from `take`.
   */
  draw(candidates: Candidates, options: DrawOptions): Promise<string | undefined>;
  take(thing: string, claim: Claim): { readonly guard: Guard; readonly operation: Operation };
  release(thing: string): Operation;
}

/**
 * The number of random IP addresses or ports that are tried before all reservations are listed to find a free one. A
 * random candidate is usually free.
 */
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
      // Scan the values meant for automatic allocation first, from a random start. Then scan the lower values, which
      // are set aside for clients that request a specific one.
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
