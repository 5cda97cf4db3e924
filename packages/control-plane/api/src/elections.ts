/**
 * Defines the response of the API server's `/flotilla/elections` endpoint, which reports the leader of each election.
 * Kubernetes has no such endpoint. It also names the terms of leaders that hold only a Lease.
 */
import type { Lease } from './object.ts';

export interface ElectionReport {
  readonly elections: readonly ElectionStatus[];
}

export interface ElectionStatus {
  /** The name of the election. If its Lease object is outside kube-system, the name is `NAMESPACE/NAME`. */
  readonly name: string;
  /**
   * How the leader is elected: `raft` among the store members, `fenced` through the `flotilla.v1` service, or `lease`
   * with only a Lease object.
   */
  readonly method: 'raft' | 'fenced' | 'lease';
  /** The identity of the leader, or the empty string if there is no leader. */
  readonly holder: string;
  /**
   * The health of the leader. A leader holds its lease until the lease expires, even if its process is dead. The state
   * is `disconnected` if the leader's keep-alive stream has broken, and `overdue` if the leader has stopped renewing
   * its lease.
   */
  readonly state: 'leading' | 'disconnected' | 'overdue' | 'vacant';
  /**
   * A number that changes with each new leadership term, even if the leader's identity stays the same. It is 0 if there
   * is no leader.
   */
  readonly term: number;
  /** The number of candidates, including the leader. It is available only for fenced elections. */
  readonly candidates?: number;
  /** The most recent leader changes that this API server has seen since it started, newest first. */
  readonly changes: readonly ElectionChange[];
}

export interface ElectionChange {
  /** The time of the leader change, in RFC 3339 format. */
  readonly time: string;
  /** The identity of the new leader, or the empty string if the election was left without a leader. */
  readonly holder: string;
}

/** The elections of Flotilla's own components. A cluster does not work while any of these elections has no leader. */
export const builtinElections = {
  store: 'store (Raft)',
  scheduler: 'kube-scheduler',
  controllers: 'kube-controller-manager',
} as const;

export function isBuiltinElection(name: string): boolean {
  return Object.values<string>(builtinElections).includes(name);
}

/**
 * Returns a message that describes an election's problem, or undefined if the election is healthy. It is not a problem
 * if a user's election has no leader, because the user's program may simply have exited.
 */
export function electionProblem({ name, holder, state }: ElectionStatus): string | undefined {
  if (state === 'disconnected') return `${name} has no working leader: ${holder} has disconnected`;
  if (state === 'overdue') return `${name} has no working leader: ${holder} has stopped renewing its lease`;
  return state === 'vacant' && isBuiltinElection(name) ? `${name} has no leader` : undefined;
}

const termPrefix = '/flotilla/lease-terms/';

/** Returns the name of the term that a stored Lease shows. It is the key of that leader's fence. */
export function termOfLease({ metadata: { namespace, name, uid }, spec }: Lease): string {
  return `${termPrefix}${namespace}/${name}/${uid}/${spec?.leaseTransitions ?? 0}/${spec?.holderIdentity}`;
}

/** Returns the Lease that a fence's key refers to, or undefined for the fence of another type of election. */
export function leaseOfTerm(term: string): { readonly namespace: string; readonly name: string } | undefined {
  const [namespace = '', name = ''] = term.slice(termPrefix.length).split('/');
  return term.startsWith(termPrefix) ? { namespace, name } : undefined;
}
