/**
 * Decides what a member does about its peers' introductions.
 *
 * Invariant: a history admits at most one incarnation of each member id. Every admitted member knows the founders. Any
 * other incarnation must be recorded by a majority of the other voters, two such majorities overlap, and no member
 * records a second incarnation of an id.
 */
import type { Randomness } from '@flotilla/base';
import { stepFounding } from './founding.ts';
import type { Identity, Incarnation, Introduction } from './identity.ts';

export type AdmissionStep =
  | { readonly kind: 'wait' }
  | { readonly kind: 'write'; readonly identity: Identity }
  /** `peer` knows that this member has run before as `id`, with another data directory. */
  | { readonly kind: 'lost'; readonly id: string; readonly peer: Introduction }
  | { readonly kind: 'removed' };

export interface Survey {
  /** The latest introduction from each reachable peer. */
  readonly peers: readonly Introduction[];
  /** True once every peer has either answered or failed to. */
  readonly isComplete: boolean;
}

export function planAdmission(own: Introduction, survey: Survey, randomness: Randomness): AdmissionStep {
  const { identity } = own;
  const become = (next: Identity): AdmissionStep =>
    next === identity ? { kind: 'wait' } : { kind: 'write', identity: next };
  const peers = survey.peers.filter(({ clusterId }) => clusterId === own.clusterId);
  if (identity.history) return become(recordPeers(own, peers));

  const hosts = peers.filter((peer) => fitsHistory(identity, peer.identity));
  const history = hosts
    .flatMap((peer) => peer.identity.history ?? [])
    .find(({ founders }) => founders.includes(identity.incarnation));
  if (history) return become({ ...identity, history });

  const isEmpty = identity.origin === '';
  const lost = findLoss(own, isEmpty ? survey.peers : hosts);
  // Otherwise a service manager would restart this member until, at some moment, no survivor answers.
  if (isEmpty && identity.mayFound && (lost || hosts.length > 0)) return become({ ...identity, mayFound: false });
  const isRemoved = hosts.some(({ dismisses }) => dismisses === own.id);
  if (isRemoved && (!lost || lost.id === own.id)) return { kind: 'removed' };
  if (lost) return lost;
  if (hosts.length > 0) return become(joinHistory(own, hosts));

  const seesData = survey.peers.some((peer) => peer.identity.history || (isEmpty && peer.identity.origin !== ''));
  if (!identity.mayFound || !survey.isComplete || seesData) return { kind: 'wait' };
  const candidates = peers.filter((peer) => peer.identity.mayFound && peer.identity.origin === identity.origin);
  return become(stepFounding(own, candidates, randomness));
}

/** An empty member can catch up with any history. A restored one fits only a history that began with the same data. */
function fitsHistory({ origin }: Identity, { history }: Identity): boolean {
  return history !== undefined && (origin === '' || origin === history.origin);
}

/** Returns the incarnations of a member that an admitted member knows. */
function knownIncarnations({ history, recorded }: Identity, id: string): readonly Incarnation[] {
  return [...(history?.founders ?? []), ...recorded].filter((incarnation) => incarnation.startsWith(`${id}/`));
}

/** Records the first incarnation of each new member, and everything that the other admitted members have recorded. */
function recordPeers({ identity, started }: Introduction, peers: readonly Introduction[]): Identity {
  const fellows = peers.filter((peer) => peer.identity.history?.id === identity.history?.id);
  let next = withRecorded(identity, fellows);
  for (const { id, identity: other } of peers) {
    const hasLostData = started.some((member) => member.id === id);
    const isNew = knownIncarnations(next, id).length === 0 && !hasLostData;
    if (isNew && !other.history && fitsHistory(other, identity)) {
      next = { ...next, recorded: [...next.recorded, other.incarnation] };
    }
  }
  return next;
}

function withRecorded(identity: Identity, peers: readonly Introduction[]): Identity {
  const recorded = new Set([...identity.recorded, ...peers.flatMap((peer) => peer.identity.recorded)]);
  return recorded.size === identity.recorded.length ? identity : { ...identity, recorded: [...recorded] };
}

function findLoss(
  { id, identity }: Introduction,
  peers: readonly Introduction[],
): Extract<AdmissionStep, { kind: 'lost' }> | undefined {
  // An id that was derived from the flags is not the real id of a member that was added later, so URLs count too.
  const urls = identity.isInitial ? (identity.firstMembers.find((member) => member.id === id)?.peerUrls ?? []) : [];
  for (const peer of peers) {
    const before = peer.started.find((one) => one.id === id || one.peerUrls.some((url) => urls.includes(url)));
    if (before) return { kind: 'lost', id: before.id, peer };
    const known = knownIncarnations(peer.identity, id);
    if (known.some((one) => one !== identity.incarnation)) return { kind: 'lost', id, peer };
  }
  return undefined;
}

/** Admits this member once a majority of the other voters has recorded it. The most advanced peer says who votes. */
function joinHistory({ id, identity }: Introduction, hosts: readonly Introduction[]): Identity {
  for (const history of hosts.flatMap((host) => host.identity.history ?? [])) {
    const fellows = hosts.filter((peer) => peer.identity.history?.id === history.id);
    const recorders = fellows.filter((peer) => peer.identity.recorded.includes(identity.incarnation));
    const [newest] = fellows.filter(({ voters }) => voters.length > 0).sort((a, b) => b.appliedIndex - a.appliedIndex);
    const agree = (voters: readonly string[]): boolean => {
      const others = voters.filter((voter) => voter !== id);
      return others.length === 0 || 2 * recorders.filter((peer) => others.includes(peer.id)).length > others.length;
    };
    if (newest && recorders.length > 0 && agree(newest.voters) && agree(newest.votersOutgoing)) {
      return { ...withRecorded(identity, fellows), history };
    }
  }
  return identity;
}
