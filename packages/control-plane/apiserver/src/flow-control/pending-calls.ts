/**
 * Limits the number of gRPC calls whose request message has not fully arrived. Flow control cannot classify such a call
 * yet, and its client may never finish sending. To keep such a client from blocking others, nodes and the control plane
 * have separate pools, and each user gets only a share of a pool.
 */
import { type User, accountOfUserName, limitedName } from '../request/user.ts';
import { tooMany } from './seat.ts';

export interface PendingCalls {
  /**
   * Counts a gRPC call whose request message has not fully arrived. It counts against the limit of a pool of similar
   * callers, such as all nodes.
   * @param caller the user, or a promise of the user while the token is being verified.
   * @returns an idempotent function that removes the call.
   * @throws ApiError TooManyRequests if the pool or the user's share of it is full.
   */
  add(caller: User | Promise<User>): () => void;
}

/**
 * Maximum number of pending calls in each pool (`all`) and for each user (`each`). The pool `others` has room for four
 * users at their limit. One tenant can count as three users (its own user, its ServiceAccounts and the anonymous user),
 * which still leaves a quarter of the pool for everyone else.
 */
const limits = {
  nodes: { all: 400, each: 40 },
  controlPlane: { all: 800, each: 400 },
  others: { all: 1600, each: 400 },
  unverified: { all: 400, each: 400 },
} as const;

type Pool = keyof typeof limits;

function poolOf({ name, groups }: User): Pool {
  if (groups.includes('system:nodes')) return 'nodes';
  const isControlPlane =
    /^(system:kube-|flotilla:)/.test(name) ||
    groups.includes('system:masters') ||
    accountOfUserName(name)?.namespace === 'kube-system';
  return isControlPlane ? 'controlPlane' : 'others';
}

/** @param processCount returns the number of processes that share each user's limit */
export function createPendingCalls(processCount = (): number => 1): PendingCalls {
  const counts = new Map<string, number>();
  const change = (keys: readonly string[], by: 1 | -1): void => {
    for (const key of keys) {
      const count = (counts.get(key) ?? 0) + by;
      if (count === 0) counts.delete(key);
      else counts.set(key, count);
    }
  };
  const keysOf = (pool: Pool, name: string): readonly string[] => [` ${pool}`, `${pool} ${limitedName(name)}`];
  return {
    add(caller) {
      const [pool, name] = caller instanceof Promise ? (['unverified', ''] as const) : [poolOf(caller), caller.name];
      let keys = keysOf(pool, name);
      const [all = 0, own = 0] = keys.map((key) => counts.get(key) ?? 0);
      if (all >= limits[pool].all || own >= limits[pool].each / processCount()) throw tooMany();
      change(keys, 1);
      const moveTo = (others: readonly string[]): void => {
        if (keys.length === 0) return;
        change(keys, -1);
        change((keys = others), 1);
      };
      const remove = (): void => moveTo([]);
      // Once the token is verified, count the call only against its user and not against a limit that several users
      // share. Otherwise stalled calls that each use a new token could exhaust that shared limit.
      if (caller instanceof Promise) caller.then((user) => moveTo(keysOf(poolOf(user), user.name).slice(1)), remove);
      return remove;
    },
  };
}
