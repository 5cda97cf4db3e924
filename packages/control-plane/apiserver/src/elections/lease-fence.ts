/**
 * Fences the writes of a leader that holds only a Lease object, because it connects over REST or has only a Role.
 *
 * The fence's key names a term: `/flotilla/lease-terms/NAMESPACE/NAME/UID/TRANSITIONS/HOLDER`. Its revision is one at
 * which the Lease showed that term. The store can't compare a field of a value, so a write's transaction compares the
 * Lease's revision with the last one that is known to show the term. After a renewal that compare fails once, and the
 * write is repeated if the term is still the same.
 *
 * Such a fence needs no permission, because it can only make a write fail.
 */
import { type Lease, leaseOfTerm, leases, termOfLease } from '@flotilla/api';
import { memoizeRecent } from '@flotilla/base';
import { decodeStored } from '../cache/version.ts';
import type { Guard } from '../store/guard.ts';

/** The last revision of its Lease that this server has seen showing each term. */
const confirmed = memoizeRecent(1024, (_term: string): { revision: number | undefined } => ({ revision: undefined }));

/**
 * Returns the guard that the Lease still shows this term.
 * @param fenced builds the error for a term that has ended
 */
export function holdsLease(term: string, acquiredRevision: number, fenced: (election: string) => Error): Guard {
  const { namespace, name = '' } = leaseOfTerm(term) ?? {};
  const key = `${leases.resource.storagePrefix}${namespace}/${name}`;
  const known = confirmed(term);
  // The revision 0 would match a Lease that does not exist.
  const operand = known.revision ?? Math.max(1, acquiredRevision);
  return {
    compares: [{ key, target: 'modRevision', result: 'equal', operand }],
    probes: [{ key }],
    verdict([found]) {
      const stored = found?.[0];
      if (!stored || termOfLease(decodeStored(stored.value) as Lease) !== term) throw fenced(name);
      known.revision = stored.modRevision;
      return stored.modRevision === operand ? 'held' : 'retry';
    },
  };
}
