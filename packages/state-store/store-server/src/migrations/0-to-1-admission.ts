/**
 * Admits the members whose data had no identity. The ordinary rules decide, on a view that differs in two points:
 *
 * - Such a member has run before, so its published name is no sign of lost data.
 * - Its cluster may have changed since the first start, so the founders are the voters that the most advanced one knows.
 */
import { OperatingError, type Randomness } from '@flotilla/base';
import { type AdmissionStep, type Survey, planAdmission } from '../identity/admission-rules.ts';
import type { AdmissionPolicy } from '../identity/admission.ts';
import type { Identity, Introduction } from '../identity/identity.ts';
import { type Self, describeData, replacement, waitingRemedy } from '../identity/remedies.ts';
import { lostQuorumRemedy } from '../log/startup-errors.ts';

/** The origin of a directory that had data before it had an identity. */
export const inheritedOrigin = 'inherited';

const isMigrating = ({ origin, history }: Identity): boolean => origin === inheritedOrigin && !history;

/** `unidentified`: the member's data has no identity, although its cluster has had one for as long as `peer` knows. */
export function planMigratingAdmission(
  own: Introduction,
  survey: Survey,
  randomness: Randomness,
): AdmissionStep | { readonly kind: 'unidentified'; readonly peer: Introduction } {
  const { identity } = own;
  const fellows = survey.peers.filter(({ clusterId }) => clusterId === own.clusterId);
  const heirs = fellows.filter((peer) => isMigrating(peer.identity));
  if (!isMigrating(identity)) {
    const started = own.started.filter(({ id }) => !heirs.some((heir) => heir.id === id));
    return planAdmission({ ...own, started }, survey, randomness);
  }
  const peer = fellows.find((one) => one.identity.history);
  if (peer && survey.isComplete && !fellows.some((one) => one.identity.history?.origin === inheritedOrigin)) {
    if (!identity.mayFound) return { kind: 'unidentified', peer };
    return { kind: 'write', identity: { ...identity, mayFound: false } };
  }
  const { voters } = heirs
    .filter((heir) => heir.identity.mayFound)
    .reduce((newest, heir) => (heir.appliedIndex > newest.appliedIndex ? heir : newest), own);
  const firstMembers = voters.toSorted().map((id) => ({ id, name: '', peerUrls: [], isLearner: false }));
  const peers = survey.peers.map((one) => ({ ...one, started: [] }));
  const step = planAdmission({ ...own, identity: { ...identity, firstMembers } }, { ...survey, peers }, randomness);
  if (step.kind !== 'write') return step;
  return { kind: 'write', identity: { ...step.identity, firstMembers: identity.firstMembers } };
}

export function createAdmissionPolicy(self: Self): AdmissionPolicy {
  return {
    plan(own, survey, randomness) {
      const step = planMigratingAdmission(own, survey, randomness);
      if (step.kind !== 'unidentified') return step;
      const message =
        `${self.dataDir} has no identity files, but ${describeData(step.peer)}. Either the files were lost, or this ` +
        `directory is older than a restore or a forced start of that member. Its data is kept. ${replacement(self)}`;
      return { kind: 'failed', error: new OperatingError('DATA_MISSING', message) };
    },
    takesVotersFromLog: isMigrating,
    describeData: (member) =>
      isMigrating(member.identity)
        ? `member ${member.id} of cluster ${member.clusterId} has data of an earlier version up to revision ${member.revision}`
        : describeData(member),
    describeWait: (identity) =>
      isMigrating(identity)
        ? { message: 'waiting for the other members to be upgraded', remedy: upgradeRemedy }
        : { message: 'waiting to be admitted to the cluster', remedy: waitingRemedy(self) },
  };
}

const upgradeRemedy =
  'An earlier version wrote this data directory, and its members cannot work with this version. Stop the other members ' +
  `and start them with this version: the store serves again as soon as a majority of its voters runs it. ${lostQuorumRemedy}`;
