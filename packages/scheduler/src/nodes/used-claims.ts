/** The claims that placed pods use. A search for victims asks about a claim once for each node, and must not scan all pods. */
import type { Pod } from '@flotilla/api';
import { nameKey } from '@flotilla/api-client';
import { claimsOf } from '../volumes/pod-claims.ts';
import { Tally } from './tally.ts';

export class UsedClaims {
  readonly #users = new Tally();

  /** Counts the claims of a pod that was placed, or removed. */
  count(pod: Pod, amount: 1 | -1): void {
    if (!pod.spec.volumes) return;
    for (const { name } of claimsOf(pod)) this.#users.add(nameKey({ namespace: pod.metadata.namespace, name }), amount);
  }

  /** @param key the claim's `namespace/name` */
  isUsed(key: string): boolean {
    return this.#users.has(key);
  }
}
