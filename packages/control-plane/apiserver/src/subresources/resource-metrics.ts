/**
 * `metrics.k8s.io`: the resource usage of nodes and pods, fetched from their kubelets on request. A node whose kubelet
 * does not answer, and a pod that has just started, have no metrics yet, and are left out. A kubelet may be hostile:
 * its response counts only for its own node and pods, and one that is malformed is dropped.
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
  /** Resolves with undefined while the add-on is enabled. */
  readonly whyDisabled: () => Promise<string | undefined>;
}

/** Autoscalers ask for one namespace after another. Requests within this time share one answer from a kubelet. */
const freshMs = 2_000;
/** A node that is down delays the answer for all nodes by this time at most. */
const scrapeTimeoutMs = 5_000;
const nodesMax = 5_000;
/** A real kubelet sends about 5 KiB for each pod. */
const summaryMaxBytes = 16 * 1024 * 1024;

type Period = Pick<NodeMetrics, 'timestamp' | 'window'>;

/** The usable figures of a kubelet's summary. */
interface Summary {
  readonly node: (Period & Pick<NodeMetrics, 'usage'>) | undefined;
  /** Keyed by uid. */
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
    // Other requests may wait for the same answer, so it must not be aborted with the first one.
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

/** Returns an empty list when a named object does not exist. @throws ApiError ServiceUnavailable if the add-on is disabled */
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

/** @throws Error if it is malformed */
function summaryIn({ node, pods }: Pick<StatsSummary, 'node'> & Partial<StatsSummary>): Summary {
  const ofPods = (pods ?? []).flatMap(({ podRef, cpu, containers: listed }) => {
    // Kubernetes' kubelet sends null for an empty list.
    const containers = Array.isArray(listed) ? (listed as PodStatsSummary['containers']) : [];
    const measured = containers.flatMap((one) => {
      const usage = usageOf(one);
      return usage ? [{ name: `${one.name}`, usage }] : [];
    });
    // With only some of its containers measured, a pod would seem to use too little.
    const period = measured.length === containers.length && periodOf(cpu);
    return period ? [[podRef.uid, { ...period, containers: measured }] as const] : [];
  });
  const [usage, period] = [usageOf(node), periodOf(node.cpu)];
  return { node: usage && period && { ...period, usage }, pods: new Map(ofPods) };
}

function periodOf(cpu: CpuStats | undefined): Period | undefined {
  return cpu && { timestamp: timestamp(Date.parse(cpu.time)), window: `${Number(cpu.window) || 0}s` };
}

/** Undefined before the rate of processor time is known. */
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
