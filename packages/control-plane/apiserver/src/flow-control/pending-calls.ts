/**
 * Limits the gRPC calls whose message is still arriving. A call cannot be classified before that, and its client may
 * never finish sending. Such a client must not block others, so nodes and the control plane have pools of their own, and
 * each user gets only a share of a pool.
 */
import { type User, accountOfUserName, limitedName } from '../request/user.ts';
import { tooMany } from './seat.ts';

export interface PendingCalls {
  /**
   * @param caller a promise while the caller's token is being verified
   * @returns an idempotent function that removes the call.
   * @throws ApiError TooManyRequests.
   */
  add(caller: User | Promise<User>): () => void;
}

/** A tenant can call as its user, as its ServiceAccounts and anonymously, and then still leaves a share to the others. */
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

export function createPendingCalls(): PendingCalls {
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
      if (all >= limits[pool].all || own >= limits[pool].each) throw tooMany();
      change(keys, 1);
      const moveTo = (others: readonly string[]): void => {
        if (keys.length === 0) return;
        change(keys, -1);
        change((keys = others), 1);
      };
      const remove = (): void => moveTo([]);
      // From then on the call counts only against its own user: stalled calls with ever new tokens must not fill a pool.
      if (caller instanceof Promise) caller.then((user) => moveTo(keysOf(poolOf(user), user.name).slice(1)), remove);
      return remove;
    },
  };
}
