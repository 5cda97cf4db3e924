/**
 * This file reports a child cluster's version, capacity and node labels in the status of its ManagedCluster in the
 * parent. A report is sent soon after a change, and otherwise every three minutes.
 */
import {
  type Amounts,
  type Node,
  parseAmounts,
  deepEqual,
  findCondition,
  nodes,
  toResourceList,
  addAmounts,
  timestamp,
} from '@flotilla/api';
import { type ApiClient, type KubeconfigOptions, type ObjectName, isConflict } from '@flotilla/api-client';
import { openRestConnection } from '@flotilla/api-client/rest';
import { type Clock, type Logger, OperatingError, repeat } from '@flotilla/base';
import { readJson } from '../clusters/json-http.ts';
import { type ClusterReport, managedClusters, maxNodeLabels } from '../clusters/kinds.ts';
import { commonNodeLabels } from './node-labels.ts';

const collectMs = 20_000;
const reportMs = 180_000;

export interface ReporterOptions {
  readonly parent: ApiClient;
  readonly cluster: ObjectName;
  readonly child: ApiClient;
  readonly access: KubeconfigOptions | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly signal: AbortSignal;
}

export async function runReporter({
  parent,
  cluster,
  child,
  access,
  clock,
  logger,
  signal,
}: ReporterOptions): Promise<void> {
  const clusters = parent.resource(managedClusters);
  const send = async (status: ClusterReport): Promise<unknown> => {
    const stored = await clusters.get(cluster, { signal });
    return clusters
      .updateStatus({ ...stored, status: { ...stored.status, ...status } }, { signal })
      .catch((error: unknown) => {
        if (isConflict(error)) return send(status);
        throw error;
      });
  };
  let last: { readonly report: ClusterReport; readonly atMs: number } | undefined;
  const warning = { logger, message: 'failed to report the status to the parent' };
  const round = async (): Promise<void> => {
    const { items } = await child.resource(nodes).list({ resourceVersion: '0', signal });
    const labels = commonNodeLabels(items);
    const nodeLabels = labels.length === 0 ? undefined : labels.slice(0, maxNodeLabels);
    const report = { ...capacityOf(items), nodeLabels, ...(access && (await readClusterVersion(access, signal))) };
    const atMs = clock.monotonicMs();
    if (last && deepEqual(report, last.report) && atMs - last.atMs < reportMs) return;
    const status = {
      ...report,
      heartbeatFrequencySeconds: reportMs / 1_000,
      lastObservedTime: timestamp(clock.wallMs()),
    };
    await send(status);
    if (labels.length > maxNodeLabels)
      logger.warn('too many node labels to report to the parent', { firstOmitted: labels[maxNodeLabels] });
    last = { report, atMs };
  };
  await repeat(round, { clock, signal, periodMs: collectMs, warning });
}

function capacityOf(all: readonly Node[]): ClusterReport {
  const total = (field: 'capacity' | 'allocatable') => {
    const sum = all.reduce<Amounts>(
      (before, { status }) => addAmounts(before, parseAmounts(status?.[field])),
      new Map(),
    );
    const { cpu = '0', memory = '0', pods = '0' } = toResourceList(sum);
    return { cpu, memory, pods };
  };
  const readiness = all.map((node) => findCondition(node, 'Ready')?.status ?? 'Unknown');
  const count = (status: string): number => readiness.filter((one) => one === status).length;
  return {
    capacity: total('capacity'),
    allocatable: total('allocatable'),
    nodeStatistics: { readyNodes: count('True'), notReadyNodes: count('False'), unknownNodes: count('Unknown') },
  };
}

export async function readClusterVersion(
  access: KubeconfigOptions,
  signal: AbortSignal,
): Promise<Pick<ClusterReport, 'k8sVersion' | 'platform'>> {
  const connection = openRestConnection({ ...access, userAgent: 'flotilla' });
  try {
    const response = await connection.send({ method: 'GET', path: '/version', signal });
    if (response.statusCode !== 200)
      throw new OperatingError('API_UNREACHABLE', `${access.server}/version returned status ${response.statusCode}`);
    const { gitVersion, platform } = (await readJson(response)) as { gitVersion?: string; platform?: string };
    return { k8sVersion: gitVersion, platform };
  } finally {
    connection.close();
  }
}
