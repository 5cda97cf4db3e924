/**
 * Defines the response of the API server's `/flotilla/status` endpoint, which lists the cluster's current problems
 * (findings). Kubernetes has no such endpoint.
 */

/** The codes of problems that the owner of a workload has to fix. All other problems are faults of the cluster. */
const workloadCodes = [
  'claim-suspended',
  'claim-overgrown',
  'workload-down',
  'pods-rejected',
  'service-failing',
  'ingress-blocked',
  'ingress-failing',
  'ingress-certificate',
  'object-failing',
] as const;

/**
 * The codes of all findings, ordered so that root causes come before their effects. The codes are stable, because
 * scripts and alerts match on them. docs/reference/status.md explains each code.
 */
export const findingCodes = [
  'restore-unfinished',
  'server-replaced',
  'node-revoked',
  'not-running',
  'disk-full',
  'disk-read-only',
  'disk-failing',
  'node-starved',
  'clock-skew',
  'quorum-lost',
  'node-down',
  'node-silent',
  'process-failing',
  'node-cannot-start-pods',
  'node-not-ready',
  'node-condition',
  'member-unhealthy',
  'api-unavailable',
  'leader-missing',
  'rules-missing',
  'forwarding-blocked',
  'pod-network-blocked',
  'large-packets-lost',
  'api-server-blocked',
  'api-unreachable',
  'dns-unreachable',
  'upstream-unreachable',
  'kubelet-unreachable',
  'extension-failing',
  'port-unreachable',
  'virtual-address',
  'config-problem',
  'traffic-unencrypted',
  'claim-awaiting-data',
  'claim-stranded',
  'claim-missing',
  'claim-unreachable',
  'claim-held',
  'volume-unreferenced',
  'disk-low',
  'certificate-expiring',
  'snapshot-failing',
  'backup-failing',
  ...workloadCodes,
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
  /** The node, as `node/NAME`, on which a port answers locally but not to another machine. */
  readonly blockedAt?: string;
}

export function isWorkloadFinding({ code }: Finding): boolean {
  return workloadCodes.some((one) => one === code);
}

export interface StatusReport {
  /** The problems, in the order of `findingCodes`. The list is empty only if every check was run and passed. */
  readonly findings: readonly Finding[];
  /** The checks that ran to their end, such as `the leaders` or `2 Ingresses`. Default: none. */
  readonly checked?: readonly string[] | undefined;
  /** The checks that can't be made in this cluster although nothing is wrong, each with its reason. Default: none. */
  readonly skipped?: readonly string[] | undefined;
  /** Risks that are not faults, and leave the cluster healthy. Default: none. */
  readonly notes?: readonly string[] | undefined;
}

/** Returns the sentences that say what was checked and what was skipped. */
export function describeCoverage({ checked = [], skipped = [] }: StatusReport): string {
  return `Checked: ${checked.join(', ') || 'nothing'}.${skipped.length > 0 ? ` Not checked: ${skipped.join(', ')}.` : ''}`;
}

export const statusPath = '/flotilla/status';

/**
 * The header that makes an `OPTIONS` request a probe, which the ingress controller never forwards. With the value
 * `ping` the controller answers at once, and otherwise it first asks the route's backend for any answer. The value
 * `connect EXPRESSION` names a route by its percent-encoded regular expression. The same header of the
 * response holds an {@link IngressProbeResult}.
 */
export const ingressProbeHeader = 'flotilla-probe';
export type IngressProbeResult =
  | 'pong'
  | 'connected'
  | 'no-route'
  | 'blocked'
  | 'no-endpoints'
  | 'unreachable'
  | 'hung';
