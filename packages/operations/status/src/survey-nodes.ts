/** Collects the report of every kubelet through the API server's node proxy. */
import {
  type Lease,
  type Node,
  endpointSlices,
  internalAddressOf,
  isReady,
  leases,
  networkPolicies,
  probeAddressIn,
  services,
  starvationAnnotation,
} from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { type ProcessorReport, parseStarvation } from '@flotilla/api-client/renewal';
import type { RestConnection } from '@flotilla/api-client/rest';
import { dialTcp, errorCodeOf, errorMessageOf, ipFamilyOf, timeoutSignal } from '@flotilla/base';
import type { CheckContext } from './checks.ts';
import { getDocument, withConnection } from './get-document.ts';
import { type NodeReport, type ReportRequest, formatReportRequest, isNodeReport } from './node-report.ts';

export type KubeletAnswer =
  /** `skewMs`: the least time by which the node's clock is ahead of this one, or behind it if negative. */
  | { readonly type: 'report'; readonly report: NodeReport; readonly skewMs?: number }
  /** No report is available. `foreign`: the kubelet is not Flotilla's. `forbidden`: this client may not query it. */
  | { readonly type: 'foreign' | 'forbidden' }
  | { readonly type: 'failed'; readonly reason: string };

export interface SurveyedNode {
  readonly node: Node;
  readonly answer: KubeletAnswer;
  /**
   * The reason why this server cannot connect to the kubelet's port. Undefined if the connection succeeded or was not
   * attempted.
   */
  readonly portProblem?: string | undefined;
  /**
   * The CPU starvation that the kubelet has recently recorded on its Lease. It is used if the kubelet did not respond.
   */
  readonly notedStarvation?: ProcessorReport | undefined;
}

/** The addresses of the `kubernetes` Service and of each API server, as `host:port`. */
export interface ApiAddresses {
  readonly service: string;
  readonly servers: readonly string[];
}

export interface NodeSurvey {
  readonly nodes: readonly SurveyedNode[];
  readonly api: ApiAddresses;
}

/**
 * The short timeout for the report of a node that is not Ready. Such a node is probably down, and must not delay the
 * whole check.
 */
const notReadyTimeoutMs = 2_500;
const portTimeoutMs = 5_000;
/**
 * Maximum age of a CPU starvation record on a node's Lease. An older record is ignored, because the kubelet may have
 * been stopped since.
 */
const starvationMaxAgeMs = 5 * 60_000;
const reportMaxBytes = 256 << 10;
const apiService = { namespace: 'default', name: 'kubernetes' };

export function hasOwnKubelet({ status }: Node): boolean {
  return status?.nodeInfo?.kubeletVersion.includes('+flotilla') === true;
}

export function kubeletPortOf({ status }: Node): number {
  return status?.daemonEndpoints?.kubeletEndpoint?.Port ?? 10_250;
}

/**
 * Collects the kubelets' reports for these nodes. Simulated nodes are skipped because they have no kubelet.
 * @param deadlineMs the monotonic time at which the whole check times out
 */
export async function surveyNodes(all: readonly Node[], given: CheckContext, deadlineMs: number): Promise<NodeSurvey> {
  // Give the kubelets only the time that remains after the API requests. Otherwise one unresponsive kubelet could time
  // out the whole check and lose the findings of all nodes.
  const withTimeLeft = (): CheckContext => ({
    ...given,
    timeoutMs: Math.max(1, deadlineMs - given.clock.monotonicMs()),
  });
  const real = all.filter(({ metadata }) => metadata.annotations?.['kwok.x-k8s.io/node'] === undefined);
  const own = real.filter(hasOwnKubelet);
  if (own.length === 0)
    return { nodes: await askAll(real, () => undefined, withTimeLeft()), api: { service: '', servers: [] } };
  const [addresses, policies] = await Promise.all([
    readApiAddresses(given.api, given.signal),
    given.api.resource(networkPolicies).list({ limit: 1, signal: given.signal }),
  ]);
  const context = withTimeLeft();
  const hasPolicies = policies.items.length > 0;
  const down = new Set(real.filter((node) => !isReady(node)).map(internalAddressOf));
  const api = { ...addresses, servers: addresses.servers.filter((server) => !down.has(server.split(':')[0])) };
  const probeAddresses = (peers: readonly Node[]): string[] =>
    peers.flatMap(({ spec }) => probeAddressIn(spec.podCIDRs) ?? []);
  const requestFor = (node: Node): ReportRequest => {
    if (!isReady(node))
      return { servers: [], peers: [], silentPeers: [], hasPolicies, timeoutMs: notReadyTimeoutMs / 2 };
    const others = own.filter((other) => other !== node);
    return {
      servers: [api.service, ...api.servers],
      peers: probeAddresses(others.filter((other) => isReady(other))),
      silentPeers: probeAddresses(others.filter((other) => !isReady(other))),
      hasPolicies,
      timeoutMs: context.timeoutMs * 0.7,
    };
  };
  return { nodes: await addNotedStarvation(await askAll(real, requestFor, context), context), api };
}

/**
 * If any kubelet failed to respond, reads the nodes' Leases, in which kubelets report being starved of CPU time, and
 * adds those reports to `surveyed`. The Leases are read after the kubelets have been queried, because a starved kubelet
 * renews its Lease late.
 */
async function addNotedStarvation(
  surveyed: readonly SurveyedNode[],
  { api, clock, timeoutMs, signal }: CheckContext,
): Promise<readonly SurveyedNode[]> {
  if (surveyed.every(({ answer }) => answer.type !== 'failed')) return surveyed;
  const limit = AbortSignal.any([signal, timeoutSignal(timeoutMs * 0.1)]);
  // Ignore a failure to read the Leases, so that the findings about the unresponsive kubelets are not lost.
  const [listed] = await Promise.allSettled([
    api.resource(leases).list({ namespace: 'kube-node-lease', resourceVersion: '0', signal: limit }),
  ]);
  if (listed.status === 'rejected') return surveyed;
  const noted = new Map(listed.value.items.map((one) => [one.metadata.name, readStarvation(one, clock.wallMs())]));
  return surveyed.map((one) => ({ ...one, notedStarvation: noted.get(one.node.metadata.name) }));
}

/**
 * Returns the CPU starvation recorded on a node's Lease, or undefined if there is none or the Lease was renewed too
 * long ago.
 */
export function readStarvation({ metadata, spec }: Lease, nowMs: number): ProcessorReport | undefined {
  const isRecent = nowMs - Date.parse(spec?.renewTime ?? '') < starvationMaxAgeMs;
  return isRecent ? parseStarvation(metadata.annotations?.[starvationAnnotation]) : undefined;
}

async function readApiAddresses(api: ApiClient, signal: AbortSignal): Promise<ApiAddresses> {
  const labelSelector = `kubernetes.io/service-name=${apiService.name}`;
  const [{ spec }, { items }] = await Promise.all([
    api.resource(services).get(apiService, { signal }),
    api.resource(endpointSlices).list({ namespace: apiService.namespace, labelSelector, signal }),
  ]);
  const servers = items
    .filter(({ metadata }) => metadata.name === apiService.name)
    .flatMap(({ endpoints, ports }) =>
      endpoints
        .flatMap(({ addresses }) => addresses)
        .filter((address) => ipFamilyOf(address) === 'IPv4')
        .map((address) => `${address}:${ports?.[0]?.port}`),
    );
  return { service: `${spec.clusterIP}:${spec.ports?.[0]?.port}`, servers };
}

function askAll(
  real: readonly Node[],
  requestFor: (node: Node) => ReportRequest | undefined,
  { access, triesKubeletPorts = false, timeoutMs, clock, signal }: CheckContext,
): Promise<readonly SurveyedNode[]> {
  return withConnection(access, (connection) => {
    const survey = async (node: Node): Promise<SurveyedNode> => {
      const request = hasOwnKubelet(node) ? requestFor(node) : undefined;
      // Use at most 85 % of the timeout for one kubelet, so that there is time left to report on the other nodes.
      const limitMs = Math.min(timeoutMs * 0.85, isReady(node) ? Infinity : notReadyTimeoutMs);
      const [answer, portProblem] = await Promise.all([
        request ? askKubelet(connection, { node, request, limitMs, clock, signal }) : ({ type: 'foreign' } as const),
        triesKubeletPorts && isReady(node) ? tryPort(node, Math.min(limitMs, portTimeoutMs)) : undefined,
      ]);
      return { node, answer, portProblem };
    };
    return Promise.all(real.map(survey));
  });
}

interface Asking {
  readonly node: Node;
  readonly request: ReportRequest;
  readonly limitMs: number;
  readonly clock: CheckContext['clock'];
  readonly signal: AbortSignal;
}

async function askKubelet(
  connection: RestConnection,
  { node, request, limitMs, clock, signal }: Asking,
): Promise<KubeletAnswer> {
  const path = `/api/v1/nodes/${node.metadata.name}/proxy/flotilla/report?${formatReportRequest(request)}`;
  const [late, askedMs] = [timeoutSignal(limitMs), clock.wallMs()];
  try {
    const document = await getDocument(connection, path, {
      signal: AbortSignal.any([signal, late]),
      maxBytes: reportMaxBytes,
    });
    if (document.type !== 'found') return { type: document.type === 'absent' ? 'foreign' : 'forbidden' };
    if (!isNodeReport(document.value)) return { type: 'failed', reason: 'its answer is malformed' };
    const { nowMs = askedMs } = document.value;
    return {
      type: 'report',
      report: document.value,
      skewMs: nowMs - Math.min(Math.max(nowMs, askedMs), clock.wallMs()),
    };
  } catch (error) {
    const reason = late.aborted ? `no answer within ${Math.round(limitMs / 1000)} s` : errorMessageOf(error);
    return { type: 'failed', reason };
  }
}

/**
 * Tries to connect to a kubelet's port, and returns the reason if that fails. The Ready condition cannot show this
 * problem: a node stays Ready even if a firewall blocks the servers from its kubelet.
 */
async function tryPort(node: Node, limitMs: number): Promise<string | undefined> {
  const [host, signal] = [internalAddressOf(node), timeoutSignal(limitMs)];
  if (host === undefined) return undefined;
  try {
    return void (await dialTcp({ host, port: kubeletPortOf(node) }, { signal })).destroy();
  } catch (error) {
    return signal.aborted ? 'timed out' : (errorCodeOf(error) ?? errorMessageOf(error));
  }
}
