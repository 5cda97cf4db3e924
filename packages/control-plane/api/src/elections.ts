/** The answer of an API server at `/flotilla/elections`: who leads each election. Kubernetes has no such path. */

export interface ElectionReport {
  readonly elections: readonly ElectionStatus[];
}

export interface ElectionStatus {
  /** An election whose Lease object is outside kube-system is named `NAMESPACE/NAME`. */
  readonly name: string;
  /** `raft` among the store's members, `fenced` over `flotilla.v1`, or `lease` by a Lease object alone. */
  readonly method: 'raft' | 'fenced' | 'lease';
  /** Empty if the election is vacant. */
  readonly holder: string;
  /**
   * A holder keeps its lease until that expires, even if it is dead. It is `disconnected` if its keep-alive stream has
   * broken, and `overdue` if it has stopped renewing.
   */
  readonly state: 'leading' | 'disconnected' | 'overdue' | 'vacant';
  /** Changes with each new leadership, even if the holder's name stays. 0 if the election is vacant. */
  readonly term: number;
  /** The number of candidates, including the holder. Only fenced elections know it. */
  readonly candidates?: number;
  /** The latest changes that this API server has seen since it started, newest first. */
  readonly changes: readonly ElectionChange[];
}

export interface ElectionChange {
  /** RFC 3339. */
  readonly time: string;
  /** Empty if the election became vacant. */
  readonly holder: string;
}

/** The elections of Flotilla's own components. A cluster does not work while one of them is vacant. */
export const builtinElections = {
  store: 'store (Raft)',
  scheduler: 'kube-scheduler',
  controllers: 'kube-controller-manager',
} as const;

export function isBuiltinElection(name: string): boolean {
  return Object.values<string>(builtinElections).includes(name);
}

/** Says what is wrong with an election, or returns undefined. A user's election may be vacant, because its program may have ended. */
export function electionProblem({ name, holder, state }: ElectionStatus): string | undefined {
  if (state === 'disconnected') return `${name} has no working leader: ${holder} has disconnected`;
  if (state === 'overdue') return `${name} has no working leader: ${holder} has stopped renewing its lease`;
  return state === 'vacant' && isBuiltinElection(name) ? `${name} has no leader` : undefined;
}
