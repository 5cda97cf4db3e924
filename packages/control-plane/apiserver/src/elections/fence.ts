/**
 * Implements fencing for leader elections. A fence proves that the writer is still the leader, and is checked inside
 * the write's own transaction.
 *
 * A write with a fence succeeds only if, at that revision of the store:
 *   1. the fence's key exists with the fence's create revision,
 *   2. the election's last recorded winner has that create revision, so the key is the leader's, and
 *   3. the key's lease was granted to the writer's identity. A controller's ServiceAccount counts as the controller
 *      manager.
 *
 * A write without a fence by a built-in component or an add-on succeeds only if its identity is not a candidate in any
 * election (it has no key under its campaigns prefix). Any other identity may always write without a fence, because it
 * may be shared, for example by kubectl and a controller on a laptop.
 *
 * A leader that holds only a Lease object has another type of fence (`lease-fence.ts`). For the rule above, its writes
 * count as writes without a fence.
 *
 * With impersonation, the writer is the authenticated user, and the rule for writes without a fence applies to both
 * users. Both rules are transaction compares, so they hold on every API server, and also for a write that changes
 * nothing.
 */
import { type GroupResource, badRequest, forbidden, leaderFenced, leaseOfTerm } from '@flotilla/api';
import { decodeUtf8, memoizeRecent } from '@flotilla/base';
import { type KeyValue, prefixRange } from '@flotilla/store-client';
import { controllerAccounts, controllerManager } from '../authorization/bootstrap/bindings.ts';
import { type Requester, electionIdentity } from '../request/user.ts';
import type { Guard } from '../store/guard.ts';
import { campaignsPrefix, lastWinnerKey, leaseOwnerKey, parseCandidateKey } from './keys.ts';
import { holdsLease } from './lease-fence.ts';

/** The fencing token that a leader sends with each write: its candidate key and that key's create revision. */
export interface Fence {
  readonly key: string;
  readonly createRevision: number;
}

/** Identifies the object that is being written. It is only used in error messages. */
export interface FencedWrite {
  readonly resource: GroupResource;
  readonly name: string;
}

/**
 * Returns the transaction guards that enforce the fencing rules for a write.
 * @throws ApiError BadRequest if the fence's key is not a candidate key.
 */
export function fenceGuards(requester: Requester, fence: Fence | undefined, write: FencedWrite): readonly Guard[] {
  const identity = electionIdentity(requester);
  if (fence && !leaseOfTerm(fence.key))
    return [leads(controllerAccounts.has(identity) ? controllerManager : identity, fence, write)];
  const users = requester.impersonator ? [identity, requester.user.name] : [identity];
  const guards = users.filter(isBuiltInCandidate).map((user) => campaignsNowhere(user, write));
  if (!fence) return guards;
  const fenced = (election: string): Error => leaderFenced(write.resource, write.name, election);
  return [holdsLease(fence.key, fence.createRevision, fenced), ...guards];
}

/**
 * Returns true for the user names of the scheduler, the controller manager and the add-ons. No other program shares
 * these identities.
 */
function isBuiltInCandidate(user: string): boolean {
  return user === controllerManager || user === 'system:kube-scheduler' || user.startsWith('flotilla:');
}

/**
 * Returns the store keys that are needed to check a fence. The result is cached, because all writes in a leader's term
 * use the same keys.
 */
const candidateAt = memoizeRecent(64, (key: string) => {
  const candidate = parseCandidateKey(key);
  if (!candidate) throw badRequest(`the fence's key ${JSON.stringify(key)} is not the key of a candidate`);
  const ownerKey = Buffer.from(leaseOwnerKey(candidate.lease));
  const winnerKey = Buffer.from(lastWinnerKey(candidate.name));
  const ownKey = Buffer.from(key);
  const probes: Guard['probes'] = [{ key: ownKey, keysOnly: true }, { key: winnerKey }, { key: ownerKey }];
  return { name: candidate.name, key: ownKey, ownerKey, winnerKey, probes };
});

const noCampaigns = memoizeRecent(64, (identity: string): Pick<Guard, 'compares' | 'probes'> => {
  const campaigns = prefixRange(Buffer.from(campaignsPrefix(identity)));
  return {
    compares: [{ ...campaigns, target: 'createRevision', result: 'equal', operand: 0 }],
    probes: [{ ...campaigns, limit: 1, keysOnly: true }],
  };
});

function leads(identity: string, { key, createRevision }: Fence, { resource, name }: FencedWrite): Guard {
  const candidate = candidateAt(key);
  const { ownerKey, winnerKey, probes } = candidate;
  const winner = String(createRevision);
  return {
    compares: [
      { key: candidate.key, target: 'createRevision', result: 'equal', operand: createRevision },
      { key: winnerKey, target: 'value', result: 'equal', operand: winner },
      { key: ownerKey, target: 'value', result: 'equal', operand: identity },
    ],
    probes,
    verdict([keyFound, winnerFound, ownerFound]) {
      const holds = keyFound?.[0]?.createRevision === createRevision && decodeUtf8(winnerFound?.[0]?.value) === winner;
      if (holds && decodeUtf8(ownerFound?.[0]?.value) === identity) return 'held';
      throw leaderFenced(resource, name, candidate.name);
    },
  };
}

function campaignsNowhere(identity: string, { resource, name }: FencedWrite): Guard {
  const { compares, probes } = noCampaigns(identity);
  return {
    compares,
    probes,
    verdict([found]) {
      const campaign: KeyValue | undefined = found?.[0];
      if (!campaign) return 'held';
      const election = decodeUtf8(campaign.key).slice(campaignsPrefix(identity).length).split('/')[0] ?? '';
      const detail = `User ${JSON.stringify(identity)} is a candidate in the election ${JSON.stringify(election)}: its writes must carry a fence`;
      throw forbidden(resource, name, detail);
    },
  };
}
