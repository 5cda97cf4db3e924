/**
 * Defines the response of the API server's `/flotilla/status` endpoint, which lists the cluster's current problems
 * (findings). Kubernetes has no such endpoint.
 */

/**
 * The codes of all findings, ordered so that root causes come before their effects. The codes are stable, because
 * scripts and alerts match on them. docs/status.md explains each code.
 */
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
  'ingress-blocked',
  'disk-low',
  'certificate-expiring',
  'snapshot-failing',
  'backup-failing',
  'not-checked',
] as const;

export type FindingCode = (typeof findingCodes)[number];

export interface Finding {
  readonly code: FindingCode;
  /**
   * The thing that has the problem: `cluster`, `KIND/NAME` or `KIND/NAMESPACE/NAME`, such as `node/w` or
   * `deployment/default/web`.
   */
  readonly subject: string;
  /**
   * A description of the problem, as a sentence that names the subject and has no final period. It may quote untrusted
   * text from tenants and nodes, so escape it before display.
   */
  readonly cause: string;
  /** Advice on how to fix the problem, as a sentence without a final period. */
  readonly remedy: string;
}

export interface StatusReport {
  /** The problems, in the order of `findingCodes`. The list is empty only if every check was run and passed. */
  readonly findings: readonly Finding[];
}

export const statusPath = '/flotilla/status';
