/**
 * Limits the gRPC requests that are still being received. A request's flow is known only once it has arrived, and its
 * sender may never finish. Such a sender must not block others: nodes have their own places, and each user gets only a
 * part of the places.
 */
import type { User } from '../request/user.ts';
import { tooMany } from './seat.ts';

export interface Receiving {
  /** @returns a function that frees the place. @throws ApiError TooManyRequests. */
  take(user: User): () => void;
}

const limits = { nodes: { all: 400, each: 40 }, others: { all: 800, each: 400 } } as const;

export function createReceiving(): Receiving {
  const taken = new Map<string, number>();
  const change = (key: string, by: 1 | -1): void => {
    const count = (taken.get(key) ?? 0) + by;
    if (count === 0) taken.delete(key);
    else taken.set(key, count);
  };
  return {
    take({ name, groups }) {
      const crowd = groups.includes('system:nodes') ? 'nodes' : 'others';
      const keys = [` ${crowd}`, `${crowd} ${name}`];
      const [all = 0, own = 0] = keys.map((key) => taken.get(key) ?? 0);
      if (all >= limits[crowd].all || own >= limits[crowd].each) throw tooMany();
      for (const key of keys) change(key, 1);
      return () => {
        for (const key of keys) change(key, -1);
      };
    },
  };
}
