/**
 * Limits the gRPC calls whose message is still arriving. A call cannot be classified before that, and its client may
 * never finish sending. Such a client must not block others, so nodes have a pool of their own, and each user gets only
 * a share of a pool.
 */
import type { User } from '../request/user.ts';
import { tooMany } from './seat.ts';

export interface PendingCalls {
  /** @returns an idempotent function that removes the call. @throws ApiError TooManyRequests. */
  add(user: User): () => void;
}

const limits = { nodes: { all: 400, each: 40 }, others: { all: 800, each: 400 } } as const;

export function createPendingCalls(): PendingCalls {
  const counts = new Map<string, number>();
  const change = (key: string, by: 1 | -1): void => {
    const count = (counts.get(key) ?? 0) + by;
    if (count === 0) counts.delete(key);
    else counts.set(key, count);
  };
  return {
    add({ name, groups }) {
      const pool = groups.includes('system:nodes') ? 'nodes' : 'others';
      const keys = [` ${pool}`, `${pool} ${name}`];
      const [all = 0, own = 0] = keys.map((key) => counts.get(key) ?? 0);
      if (all >= limits[pool].all || own >= limits[pool].each) throw tooMany();
      for (const key of keys) change(key, 1);
      return () => {
        for (const key of keys.splice(0)) change(key, -1);
      };
    },
  };
}
