/**
 * Fences: the proof, checked inside the write's own transaction, that the writer still leads.
 *
 * The rule. A write with a fence happens only if, at that revision of the store,
 *   1. the fence's key exists with the fence's create revision,
 *   2. the election's last recorded winner has that create revision, so the key is the leader's, and
 *   3. the key's lease was granted by the writer's own identity. A controller's ServiceAccount writes for the controller manager.
 * A write of a built-in component or an add-on without a fence happens only if its identity stands in no election (no key below its
 * campaigns prefix). Any other identity may be shared, as by a controller on a laptop and kubectl, so it may always write without a fence.
 * Under impersonation the writer is the authenticated user, and without a fence the rule applies to both users.
 * Both rules are compares, so they hold on every API server, and also when the write would change nothing.
 */
import { type GroupResource, badRequest, forbidden, leaderFenced } from '@flotilla/api';
import { decodeUtf8, memoizeRecent } from '@flotilla/base';
import { type KeyValue, prefixRange } from '@flotilla/etcd-client';
import { controllerAccounts, controllerManager } from '../authorization/bootstrap/bindings.ts';
import { type Requester, electionIdentity } from '../request/user.ts';
import type { Guard } from '../store/guard.ts';
import { campaignsPrefix, lastWinnerKey, leaseOwnerKey, parseCandidateKey } from './keys.ts';

/** The fence that a leader's write carries. */
export interface Fence {
  readonly key: string;
  readonly createRevision: number;
}

/** The written object, for error messages. */
export interface FencedWrite {
  readonly resource: GroupResource;
  readonly name: string;
}

/** @throws ApiError BadRequest if the fence's key is not a candidate's key. */
export function fenceGuards(requester: Requester, fence: Fence | undefined, write: FencedWrite): readonly Guard[] {
  const identity = electionIdentity(requester);
  if (fence) return [leads(controllerAccounts.has(identity) ? controllerManager : identity, fence, write)];
  const users = requester.impersonator ? [identity, requester.user.name] : [identity];
  return users.filter(isBuiltInCandidate).map((user) => campaignsNowhere(user, write));
}

/** True for the users of the scheduler, the controller manager and the add-ons, which no other program shares. */
function isBuiltInCandidate(user: string): boolean {
  return user === controllerManager || user === 'system:kube-scheduler' || user.startsWith('flotilla:');
}

/** The keys of a fence, encoded once for all writes of its term. */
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
