/**
 * Finds the claims whose copies may not fit together. Each claim is copied at an instant of its own. The copies of a
 * pod's claims still amount to one instant if at most one of these claims changes from the first copy to the last.
 */
import { type ClaimInfo, readFingerprint } from '@flotilla/volumes';
import type { RunContext } from './copy.ts';

interface UsedClaim {
  readonly claim: ClaimInfo;
  readonly podUids: readonly string[];
}

/** Returns those of the claims that share a pod with another of them. */
function selectSharing<T extends UsedClaim>(claims: readonly T[]): readonly T[] {
  const sharesPod = (one: T, other: T): boolean =>
    one !== other && one.podUids.some((uid) => other.podUids.includes(uid));
  return claims.filter((one) => claims.some((other) => sharesPod(one, other)));
}

/** Call this before the first copy, and the function that it returns after the last. That returns the claims at risk. */
export async function watchForSplit<T extends UsedClaim>(
  context: RunContext,
  claims: readonly T[],
): Promise<() => Promise<readonly T[]>> {
  const watched = selectSharing(claims.filter(({ claim }) => claim.backupPolicy !== 'accept'));
  const read = () => Promise.allSettled(watched.map(({ claim }) => readFingerprint(context, claim)));
  const before = await read();
  return async () => {
    const after = await read();
    const isUnchanged = (index: number): boolean => {
      const [first, last] = [before[index], after[index]];
      return first?.status === 'fulfilled' && last?.status === 'fulfilled' && first.value === last.value;
    };
    return selectSharing(watched.filter((_, index) => !isUnchanged(index)));
  };
}
