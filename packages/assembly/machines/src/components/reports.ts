/**
 * Defines the reports that machines publish for `flotilla status`, so that the command needs only a kubeconfig. The
 * reports are annotations on each Node, and the cluster-wide ConfigMap `kube-system/flotilla-status`.
 */

/** The keys of the Node annotations in which a machine reports its status. The values are RFC 3339 timestamps. */
export const nodeReport = {
  certificatesExpire: 'flotilla.dev/certificates-expire',
  lastSnapshot: 'flotilla.dev/last-snapshot',
} as const;

export interface MemberReport {
  /** The member's name. A joining member has none until it starts, and is named by its address until then. */
  readonly name: string;
  readonly address: string;
  readonly isLearner: boolean;
  readonly state: 'leader' | 'follower' | 'no leader' | 'down';
  /**
   * The number of applied log entries by which this member trails the most advanced member. It is 0 while the member
   * keeps up.
   */
  readonly lag: number;
  /** The member's active alarms, such as NOSPACE. */
  readonly errors: readonly string[];
}
