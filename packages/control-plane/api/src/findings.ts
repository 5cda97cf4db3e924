/** The answer of an API server at `/flotilla/status`: what is wrong with the cluster. Kubernetes has no such path. */

/** The codes are stable, because scripts and alerts match on them. Causes come before their effects. docs/status.md explains each. */
export const findingCodes = [
  'restore-unfinished',
  'server-replaced',
  'not-running',
  'disk-full',
  'disk-read-only',
  'node-starved',
  'quorum-lost',
  'node-down',
  'node-silent',
  'process-failing',
  'node-not-ready',
  'node-condition',
  'member-unhealthy',
  'api-unavailable',
  'leader-missing',
  'rules-missing',
  'pod-network-blocked',
  'api-server-blocked',
  'api-unreachable',
  'dns-unreachable',
  'kubelet-unreachable',
  'virtual-address',
  'config-problem',
  'claim-stranded',
  'claim-missing',
  'claim-unreachable',
  'claim-held',
  'workload-down',
  'disk-low',
  'certificate-expiring',
  'snapshot-failing',
  'backup-failing',
  'not-checked',
] as const;

export type FindingCode = (typeof findingCodes)[number];

export interface Finding {
  readonly code: FindingCode;
  /** `cluster`, `KIND/NAME` or `KIND/NAMESPACE/NAME`, such as `node/w` or `deployment/default/web`. */
  readonly subject: string;
  /** A sentence without a full stop, which names the subject. It may quote tenants and nodes, so escape it. */
  readonly cause: string;
  /** A sentence without a full stop that says what to do. */
  readonly remedy: string;
}

export interface StatusReport {
  /** Sorted by `findingCodes`. Empty only if every check was made and has passed. */
  readonly findings: readonly Finding[];
}

export const statusPath = '/flotilla/status';
