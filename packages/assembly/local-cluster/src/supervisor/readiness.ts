/** Waits until a local cluster is ready for its users: leaders are elected, nodes are Ready, and a first write has succeeded. */
import { type ConfigMap, configMaps, leases, nodes } from '@flotilla/api';
import { isNotFound } from '@flotilla/api-client';
import { errorMessageOf, markHandled, sleep } from '@flotilla/base';
import { type AdminClients, type Assembly, type WaitContext, findLastingProblem, waitFor } from '@flotilla/cluster';
import { type ReadObjects, nodeView, observeCluster } from '@flotilla/cluster/observe';
import type { ClusterConfig } from '../config/cluster-config.ts';

export interface StartOptions extends WaitContext {
  readonly assembly: Pick<Assembly, 'ready' | 'starting' | 'processes'>;
  /** The path of the logs, for the message. */
  readonly logs: string;
}

export interface ReadinessOptions extends StartOptions {
  readonly admin: AdminClients;
  readonly config: ClusterConfig;
  /** A Lease that was renewed before this is from an earlier run. Milliseconds since the epoch. */
  readonly startedAtMs: number;
  /** Called once the start has stalled, and then every few seconds, with what is missing. */
  readonly onLate: (problem: string) => void;
}

const [pollMs, latePollMs] = [50, 2_000];
const stallMs = 60_000;

/** The ConfigMap of the first write. */
const recordName = { namespace: 'kube-system', name: 'flotilla-up' } as const;

/** Resolves when the components of these kinds have started. @throws OperatingError `NOT_READY`, listing those that have not */
export function untilStarted(kinds: readonly string[], options: StartOptions): Promise<void> {
  const { assembly, logs } = options;
  const describe = (): string => `${notStarted(options)}; the logs are ${logs}`;
  return waitFor(options, () => assembly.ready(kinds), describe, { stallMs, pids: () => pidsOf(options) });
}

/**
 * Waits without a limit: what is missing may be refused by a webhook, which its owner can delete only while the cluster is up.
 * @throws OperatingError of a component that has failed to start; the signal's reason
 */
export async function untilReady(options: ReadinessOptions): Promise<void> {
  const { assembly, clock, signal, logs, onLate } = options;
  let isStarting = true;
  const started = assembly.ready().finally(() => (isStarting = false));
  markHandled(started);
  const check = async () => (isStarting ? notStarted(options) : await started.then(() => whatIsMissing(options)));
  const polling = { stallMs, pollMs, pids: () => pidsOf(options), retries: () => false };
  for (
    let missing = await findLastingProblem(options, check, polling);
    missing !== undefined;
    missing = await check()
  ) {
    onLate(`not ready after ${stallMs / 1000} s without progress: ${missing}; the logs are ${logs}`);
    await sleep(clock, latePollMs, signal);
    signal.throwIfAborted();
  }
}

function notStarted({ assembly }: StartOptions): string {
  return `${assembly.starting.join(', ') || 'some components'} did not start yet`;
}

function pidsOf({ assembly }: StartOptions): readonly number[] {
  return assembly.processes.flatMap(({ pid }) => pid ?? []);
}

async function whatIsMissing(options: ReadinessOptions): Promise<string | undefined> {
  const { admin, config, signal } = options;
  const view = await observeCluster(admin, signal, {
    objects: ownNodes(options),
    elections: () => Promise.resolve([]),
  });
  if (!view.members.some(({ status }) => status === 'leader')) return 'the members have elected no leader';
  if (!view.apiAnswers) return 'no API server answers';
  const elections = [
    ...(config.schedulers > 0 ? ['kube-scheduler'] : []),
    ...(config.controllers > 0 ? ['kube-controller-manager'] : []),
  ];
  for (const election of elections) {
    const why = await whyNotLed(options, election);
    if (why !== undefined) return `${election} has no leader${why}`;
  }
  const waiting = config.kubelets.find(({ name }) => !view.nodes.some((node) => node.name === name && node.ready));
  if (waiting) return `node ${waiting.name} is not ready`;
  return firstWrite(options);
}

/** The cluster may have thousands of other nodes and pods, which are too many to poll. */
function ownNodes({ admin, config }: ReadinessOptions): ReadObjects {
  return async (signal) => {
    const lists = await Promise.all(
      config.kubelets.map(({ name }) =>
        admin.api.resource(nodes).list({ fieldSelector: `metadata.name=${name}`, signal }),
      ),
    );
    return { nodes: lists.flatMap(({ items }) => items.map(nodeView)), pods: [] };
  };
}

/** @returns undefined when the election has a leader of this run; else a reason to append */
async function whyNotLed(options: ReadinessOptions, name: string): Promise<string | undefined> {
  const { admin, startedAtMs, signal } = options;
  try {
    const { spec } = await admin.api.resource(leases).get({ namespace: 'kube-system', name }, { signal });
    const held = spec?.holderIdentity !== undefined && spec.holderIdentity !== '';
    return held && Date.parse(spec.renewTime ?? '') >= startedAtMs ? undefined : '';
  } catch (error) {
    return isNotFound(error) ? '' : ` (${errorMessageOf(error)})`;
  }
}

/** Records the start as a ConfigMap. @returns why the write failed */
async function firstWrite({ admin, startedAtMs, signal }: ReadinessOptions): Promise<string | undefined> {
  const client = admin.api.resource(configMaps);
  const data = { startedAt: new Date(startedAtMs).toISOString() };
  try {
    const present = await client.get(recordName, { signal }).catch((error: unknown) => {
      if (isNotFound(error)) return undefined;
      throw error;
    });
    const record: ConfigMap = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { ...recordName }, data };
    if (present) await client.update(record, { signal });
    else await client.create(record, { signal });
    return undefined;
  } catch (error) {
    return isRefusedByAdmission(error) ? undefined : `the first write failed (${errorMessageOf(error)})`;
  }
}

/** A user's quota, policy or webhook says nothing about the cluster's health. */
function isRefusedByAdmission(error: unknown): boolean {
  return /webhook "|AdmissionPolicy|quota: /.test(errorMessageOf(error));
}
