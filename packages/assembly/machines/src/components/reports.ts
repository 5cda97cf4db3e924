/**
 * What machines publish for `flotilla status`, so that a kubeconfig is enough for it: annotations on each Node, and the
 * ConfigMap `kube-system/flotilla-status` for the cluster.
 */

/** Their values are RFC 3339 times. */
export const nodeReport = {
  certificatesExpire: 'flotilla.dev/certificates-expire',
  lastSnapshot: 'flotilla.dev/last-snapshot',
} as const;

export interface MemberReport {
  readonly name: string;
  readonly address: string;
  readonly isLearner: boolean;
  readonly state: 'leader' | 'follower' | 'no leader' | 'down';
  /** Entries that it has applied fewer than the member that is furthest; 0 while it keeps up. */
  readonly lag: number;
  /** Alarms, such as NOSPACE. */
  readonly errors: readonly string[];
}
