/**
 * Types of the API server's `/flotilla/members` response, which lists the members of the store. This endpoint does not
 * exist in Kubernetes.
 */

export interface StoreMembers {
  /** The highest revision of any member of the store, or 0 if no member responds. */
  readonly revision: number;
  readonly members: readonly StoreMember[];
}

export interface StoreMember {
  /** The name of the store member. Empty if the store does not report a name. */
  readonly name: string;
  /** The address at which the API server reaches the member. */
  readonly endpoint: string;
  readonly role: 'leader' | 'follower' | 'learner' | 'no leader' | 'down';
  readonly term?: number;
  /**
   * How far this member lags: the number of log entries that some member has committed but this member has not applied.
   */
  readonly lagEntries?: number;
  /** The member's active alarms, or the reason why the member is not responding. */
  readonly problem?: string;
}
