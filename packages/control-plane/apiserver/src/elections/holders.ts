/** Decides from the store's contents who holds each election, and keeps the history of holders. */
import { type ElectionChange, type ElectionStatus, type Lease, isBuiltinElection } from '@flotilla/api';

/** An election at one moment. */
export type Holder = Omit<ElectionStatus, 'changes'> & {
  /** When the holder took over, if the store records it. RFC 3339. */
  readonly since?: string | undefined;
};

/** A key below `/flotilla/elections/`. */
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

/** A fenced leader repeats `spec.renewTime` in this annotation of its Lease object. */
const fencedRenewal = 'flotilla.dev/fenced-renew-time';
/** A user can end elections much faster than they leave the list. */
const maxGoneListed = 1024;
const maxChanges = 5;
/** A user's election is listed for this long after it became vacant. */
const vacantListedMs = 600_000;

/** Leaders renew at least every third of their lease. The extra second covers the store's rounding. */
function isOverdue({ durationSeconds, secondsSinceRenewal }: LeaseTimes): boolean {
  return secondsSinceRenewal > durationSeconds / 2 + 1;
}

export function fencedState(lease: LeaseTimes & { readonly isDisconnected: boolean }): Holder['state'] {
  if (lease.isDisconnected) return 'disconnected';
  return isOverdue(lease) ? 'overdue' : 'leading';
}

/** The labels of the Leases by which API servers and multicluster hubs say that they are alive. Each of them has its own. */
const heartbeatLabels = ['apiserver.kubernetes.io/identity', 'flotilla.dev/hub'];

export function isHeartbeatLease({ metadata }: Lease): boolean {
  return heartbeatLabels.some((label) => metadata.labels?.[label] !== undefined);
}

export function electionNameOfLease({ metadata: { namespace, name } }: Lease): string {
  return namespace === 'kube-system' ? (name ?? '') : `${namespace}/${name}`;
}

/** The Lease object of a fenced election only mirrors its key, and keeps the last holder's name when the key is gone. */
export function mirrorsFencedElection({ metadata, spec }: Lease): boolean {
  return spec?.renewTime !== undefined && metadata.annotations?.[fencedRenewal] === spec.renewTime;
}

/** Returns the holder of an election that has a Lease object, but no candidate's key. */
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

/** Election name → its status. */
export type ElectionHistory = ReadonlyMap<string, ElectionStatus>;

/** Returns the history after one more look at all elections. An election that is not among `holders` has become vacant. */
export function recordHolders(history: ElectionHistory, holders: readonly Holder[], nowMs: number): ElectionHistory {
  const present = new Set(holders.map(({ name }) => name));
  // Those that were present at the last look come first.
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
