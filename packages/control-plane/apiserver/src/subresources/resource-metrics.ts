/**
 * Serves the `metrics.k8s.io` API: the resource usage of nodes and pods, fetched from the kubelets on demand. A node
 * whose kubelet does not respond and a pod that has just started have no metrics and are omitted. Kubelets are not
 * trusted: a kubelet's response is used only for its own node and pods, and a malformed response is dropped.
 */
import {
  type CpuStats,
  type Kind,
  type MemoryStats,
  type Node,
  type NodeMetrics,
  type Pod,
  type PodMetrics,
  type PodStatsSummary,
  type ResourceList,
  type StatsSummary,
  type Target,
  canonicalQuantity,
  nodeMetrics,
  nodes,
  podMetrics,
  pods,
  serviceUnavailable,
  timestamp,
} from '@flotilla/api';
import { type Clock, type Logger, createTtlCache, errorMessageOf, timeoutSignal, readBytes } from '@flotilla/base';
import { parseVersion } from '../cache/version.ts';
import { everything } from '../registry/read-options.ts';
import type { Registry } from '../registry/registry.ts';
import type { RequestContext } from '../registry/request.ts';
import type { SubresourceHandler, SubresourceHandlers } from './dispatch.ts';
import type { KubeletAccess } from './kubelet-access.ts';

interface Sources {
  readonly registry: Registry;
  readonly kubelets: KubeletAccess;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Returns the reason why the metrics add-on is disabled, or undefined if it is enabled. */
  readonly whyDisabled: () => Promise<string | undefined>;
}

/**
 * How long a kubelet's response is cached, in milliseconds. Autoscalers query one namespace after another, and the
 * cache lets those requests share one response.
 */
const freshMs = 2_000;
/**
 * Timeout for fetching metrics from one kubelet, in milliseconds. It limits how long a node that is down can delay a
 * response that covers all nodes.
 */
const scrapeTimeoutMs = 5_000;
const nodesMax = 5_000;
/** Maximum size of a kubelet's stats summary, in bytes. Kubernetes' kubelet sends about 5 KiB per pod. */
const summaryMaxBytes = 16 * 1024 * 1024;

type Period = Pick<NodeMetrics, 'timestamp' | 'window'>;

/** The node and pod metrics extracted from a kubelet's stats summary. */
interface Summary {
  readonly node: (Period & Pick<NodeMetrics, 'usage'>) | undefined;
  /** The metrics of the node's pods, keyed by pod UID. */
  readonly pods: ReadonlyMap<string, Period & Pick<PodMetrics, 'containers'>>;
}

type Summaries = (nodeName: string, context: RequestContext) => Promise<Summary | undefined>;

export function resourceMetricsHandlers(sources: Sources): SubresourceHandlers {
  const summaryOf = summaries(sources);
  return {
    'nodes.metrics.k8s.io/': nodeMetricsHandler(sources, summaryOf),
    'pods.metrics.k8s.io/': podMetricsHandler(sources, summaryOf),
  };
}

function summaries({ kubelets, clock, logger }: Sources): Summaries {
  const answers = createTtlCache<Summary | undefined>({ clock, capacity: nodesMax, ttlMs: () => freshMs });
  const ask = async (nodeName: string, context: RequestContext): Promise<Summary | undefined> => {
    // The fetch does not use the client's abort signal, because other requests may be waiting for the same kubelet
    // response.
    const signal = timeoutSignal(scrapeTimeoutMs);
    try {
      const address = await kubelets.addressOf(nodeName, { ...context, signal });
      const response = await kubelets.get(address, { path: '/stats/summary', signal, skipsVerification: false });
      const body = (await readBytes(response, summaryMaxBytes)).toString();
      if (response.statusCode === 200) return summaryIn(JSON.parse(body) as StatsSummary);
      logger.warn('a kubelet returned no resource metrics', {
        node: nodeName,
        code: response.statusCode,
        reason: body.slice(0, 200),
      });
    } catch (error) {
      logger.warn('failed to fetch resource metrics from a kubelet', { node: nodeName, reason: errorMessageOf(error) });
    }
    return undefined;
  };
  return async (nodeName, context) => answers.get(nodeName, () => ask(nodeName, context));
}

function nodeMetricsHandler(sources: Sources, summaryOf: Summaries): SubresourceHandler {
  return {
    async list({ name }, context) {
      const known = await read<Node>(sources, { kind: nodes, namespace: '', name }, context);
      const metrics = known.map(async ({ metadata }): Promise<NodeMetrics[]> => {
        const measured = (await summaryOf(metadata.name, context))?.node;
        return measured ? [{ ...headOf(nodeMetrics, metadata, measured), ...measured }] : [];
      });
      return (await Promise.all(metrics)).flat();
    },
  };
}

function podMetricsHandler(sources: Sources, summaryOf: Summaries): SubresourceHandler {
  return {
    async list({ namespace, name }, context) {
      const known = await read<Pod>(sources, { kind: pods, namespace, name }, context);
      const running = known.filter(({ status }) => status?.phase === 'Running');
      const nodeNames = [...new Set(running.map(({ spec }) => spec.nodeName ?? ''))];
      const all = await Promise.all(nodeNames.map((node) => summaryOf(node, context)));
      const byNode = new Map(nodeNames.map((node, i) => [node, all[i]]));
      return running.flatMap(({ metadata, spec }): PodMetrics[] => {
        const measured = byNode.get(spec.nodeName ?? '')?.pods.get(metadata.uid ?? '');
        return measured ? [{ ...headOf(podMetrics, metadata, measured), ...measured }] : [];
      });
    },
  };
}

/**
 * Lists the nodes or pods that the request targets. Returns an empty list if the request names an object that does not
 * exist.
 * @throws ApiError ServiceUnavailable if the metrics add-on is disabled
 */
async function read<T extends Node | Pod>(
  { registry, whyDisabled }: Sources,
  target: Target,
  context: RequestContext,
): Promise<T[]> {
  const problem = await whyDisabled();
  if (problem !== undefined) throw serviceUnavailable(problem);
  const fieldSelector = target.name === '' ? '' : `metadata.name=${target.name}`;
  const { versions } = await registry.list({ ...target, name: '' }, { ...everything, fieldSelector }, context);
  return versions.map((version) => parseVersion(version) as T);
}

function headOf({ apiVersion, kind }: Kind, { name, namespace, labels }: NodeMetrics['metadata'], period: Period) {
  return { apiVersion, kind, metadata: { name, namespace, labels, creationTimestamp: period.timestamp } };
}

/**
 * Extracts the node and pod metrics from a kubelet's stats summary.
 * @throws Error if the summary is malformed
 */
function summaryIn({ node, pods }: Pick<StatsSummary, 'node'> & Partial<StatsSummary>): Summary {
  const ofPods = (pods ?? []).flatMap(({ podRef, cpu, containers: listed }) => {
    // Kubernetes' kubelet sends null for an empty list.
    const containers = Array.isArray(listed) ? (listed as PodStatsSummary['containers']) : [];
    const measured = containers.flatMap((one) => {
      const usage = usageOf(one);
      return usage ? [{ name: `${one.name}`, usage }] : [];
    });
    // A pod is omitted unless all its containers have metrics, because its total usage would otherwise appear too low.
    const period = measured.length === containers.length && periodOf(cpu);
    return period ? [[podRef.uid, { ...period, containers: measured }] as const] : [];
  });
  const [usage, period] = [usageOf(node), periodOf(node.cpu)];
  return { node: usage && period && { ...period, usage }, pods: new Map(ofPods) };
}

function periodOf(cpu: CpuStats | undefined): Period | undefined {
  return cpu && { timestamp: timestamp(Date.parse(cpu.time)), window: `${Number(cpu.window) || 0}s` };
}

/**
 * Converts CPU and memory stats to resource quantities. Returns undefined if the CPU usage rate or the memory stats are
 * not available yet.
 */
function usageOf({
  cpu,
  memory,
}: {
  readonly cpu?: CpuStats;
  readonly memory?: MemoryStats;
}): ResourceList | undefined {
  if (cpu?.usageNanoCores === undefined || !memory) return undefined;
  return {
    cpu: canonicalQuantity(`${cpu.usageNanoCores}n`),
    memory: canonicalQuantity(`${Math.floor(memory.workingSetBytes / 1_024)}Ki`),
  };
}
