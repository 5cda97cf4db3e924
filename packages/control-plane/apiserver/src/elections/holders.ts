/** Derives the current holder of each leader election from the store's contents, and keeps a history of holders. */
import {
  type ElectionChange,
  type ElectionStatus,
  type Lease,
  fencedRenewalAnnotation,
  hubLabel,
  isBuiltinElection,
} from '@flotilla/api';

/** The state of one election at one point in time. */
export type Holder = Omit<ElectionStatus, 'changes'> & {
  /** The time at which the holder became the leader, in RFC 3339 format. Undefined if the store does not record it. */
  readonly since?: string | undefined;
};

/** One candidate in a fenced election, parsed from its key under `/flotilla/elections/`. */
export interface Candidacy {
  readonly election: string;
  readonly identity: string;
  readonly lease: bigint;
  readonly createRevision: number;
}

export interface LeaseTimes {
  readonly durationSeconds: number;
  readonly secondsSinceRenewal: number;
}

/**
 * Maximum number of ended elections that stay in the `/flotilla/elections` list. The limit is needed because a user can
 * create and end elections much faster than they expire from the list.
 */
const maxGoneListed = 1024;
const maxChanges = 5;
/**
 * How long an election stays in the `/flotilla/elections` list after it becomes vacant. This limit does not apply to
 * the elections of built-in components.
 */
const vacantListedMs = 600_000;

/**
 * Returns true if a leader has not renewed its lease for more than half of the lease's duration. Leaders normally renew
 * every third of the duration or sooner. The extra second allows for the store's rounding.
 */
function isOverdue({ durationSeconds, secondsSinceRenewal }: LeaseTimes): boolean {
  return secondsSinceRenewal > durationSeconds / 2 + 1;
}

export function fencedState(lease: LeaseTimes & { readonly isDisconnected: boolean }): Holder['state'] {
  if (lease.isDisconnected) return 'disconnected';
  return isOverdue(lease) ? 'overdue' : 'leading';
}

/**
 * The labels that mark a Lease as the heartbeat of an API server or a multicluster hub. Each instance has its own
 * Lease, so these are not elections.
 */
const heartbeatLabels = ['apiserver.kubernetes.io/identity', hubLabel];

export function isHeartbeatLease({ metadata }: Lease): boolean {
  return heartbeatLabels.some((label) => metadata.labels?.[label] !== undefined);
}

export function electionNameOfLease({ metadata: { namespace, name } }: Lease): string {
  return namespace === 'kube-system' ? (name ?? '') : `${namespace}/${name}`;
}

/**
 * Returns true if a Lease object only mirrors a fenced election, which is decided by candidate keys in the store. Such
 * a Lease is not authoritative: it still names the last holder after the holder's key is deleted.
 */
export function mirrorsFencedElection({ metadata, spec }: Lease): boolean {
  return spec?.renewTime !== undefined && metadata.annotations?.[fencedRenewalAnnotation] === spec.renewTime;
}

/** Returns the holder of an election that has a Lease object but no candidate keys. */
export function leaseHolder(lease: Lease, secondsSinceRenewal: number): Holder {
  const name = electionNameOfLease(lease);
  if (mirrorsFencedElection(lease)) return { ...vacancy(name, 'fenced'), candidates: 0 };
  const { holderIdentity: holder = '', leaseDurationSeconds: durationSeconds = Infinity } = lease.spec ?? {};
  if (holder === '' || secondsSinceRenewal > durationSeconds) return vacancy(name, 'lease');
  const state = isOverdue({ durationSeconds, secondsSinceRenewal }) ? 'overdue' : 'leading';
  const term = (lease.spec?.leaseTransitions ?? 0) + 1;
  return { name, method: 'lease', holder, state, term, since: lease.spec?.acquireTime };
}

function vacancy(name: string, method: Holder['method']): Holder {
  return { name, method, holder: '', state: 'vacant', term: 0 };
}

/** The status of each election, by election name. */
export type ElectionHistory = ReadonlyMap<string, ElectionStatus>;

/**
 * Returns the history updated with the current holders of all elections. An election that is missing from `holders` is
 * recorded as vacant.
 */
export function recordHolders(history: ElectionHistory, holders: readonly Holder[], nowMs: number): ElectionHistory {
  const present = new Set(holders.map(({ name }) => name));
  // In the history, elections that ended recently come before those that ended earlier. So `slice` keeps the most
  // recently ended elections.
  const gone = [...history.values()].filter(({ name }) => !present.has(name)).slice(0, maxGoneListed);
  const statuses = [...holders, ...gone.map(({ name, method }) => vacancy(name, method))].map(
    ({ since, ...holder }): ElectionStatus => ({
      ...holder,
      changes: changesAfter(history.get(holder.name), { ...holder, since }, nowMs),
    }),
  );
  const isListed = ({ name, state, changes: [last] }: ElectionStatus): boolean =>
    state !== 'vacant' ||
    (isBuiltinElection(name) && present.has(name)) ||
    (last !== undefined && nowMs - Date.parse(last.time) < vacantListedMs);
  return new Map(statuses.filter(isListed).map((status) => [status.name, status]));
}

function changesAfter(before: ElectionStatus | undefined, now: Holder, nowMs: number): readonly ElectionChange[] {
  const { holder, term, since } = now;
  const time = new Date(nowMs).toISOString();
  if (!before) return holder === '' ? [] : [{ time: since ?? time, holder }];
  if (before.holder === holder && before.term === term) return before.changes;
  return [{ time, holder }, ...before.changes].slice(0, maxChanges);
}
