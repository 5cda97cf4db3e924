/**
 * Defines the report about store members that servers publish in the ConfigMap `kube-system/flotilla-status`, so that
 * `flotilla status` needs only a kubeconfig.
 */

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
