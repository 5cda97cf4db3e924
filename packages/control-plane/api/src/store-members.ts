/** The answer of an API server at `/flotilla/members`: the members of the store behind it. Kubernetes has no such path. */

export interface StoreMembers {
  /** The highest revision of any member; 0 if none responds. */
  readonly revision: number;
  readonly members: readonly StoreMember[];
}

export interface StoreMember {
  /** Empty if the store does not report it. */
  readonly name: string;
  /** The address at which the API server reaches the member. */
  readonly endpoint: string;
  readonly role: 'leader' | 'follower' | 'learner' | 'no leader' | 'down';
  readonly term?: number;
  /** The number of entries that are committed on some member, and not applied on this one. */
  readonly lagEntries?: number;
  /** The member's alarms, or why it is not responding. */
  readonly problem?: string;
}
