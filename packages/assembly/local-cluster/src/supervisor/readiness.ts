/** Waits until a local cluster is ready for its users: leaders are elected, nodes are Ready, and a first write has succeeded. */
import { type ConfigMap, classifyRejection, configMaps, leases, nodes } from '@flotilla/api';
import { isNotFound, unlessNotFound } from '@flotilla/api-client';
import { errorMessageOf, markHandled, poll } from '@flotilla/base';
import { type AdminClients, type Assembly, type WaitContext, findLastingProblem, waitFor } from '@flotilla/cluster';
import { type ReadObjects, nodeView, observeCluster } from '@flotilla/cluster/observe';
import type { ClusterConfig } from '../config/cluster-config.ts';

export interface StartOptions extends WaitContext {
  readonly assembly: Pick<Assembly, 'ready' | 'starting' | 'processes'>;
  /** The path pattern of the log files, which is included in error messages. */
  readonly logs: string;
}

export interface ReadinessOptions extends StartOptions {
  readonly admin: AdminClients;
  readonly config: ClusterConfig;
  /**
   * When the cluster was started, in milliseconds since the epoch. A Lease last renewed before this time is from an
   * earlier run.
   */
  readonly startedAtMs: number;
  /** Called with a description of what is not ready yet, first when startup has stalled and then every few seconds. */
  readonly onLate: (problem: string) => void;
}

const [pollMs, latePollMs] = [50, 2_000];
const stallMs = 60_000;
const notStartedEnding = 'did not start yet';

/** The ConfigMap that is written at startup to check that the cluster accepts writes. */
const recordName = { namespace: 'kube-system', name: 'flotilla-up' } as const;

/**
 * Resolves when the components of the given kinds have started.
 * @throws OperatingError `NOT_READY` if startup stalls. The message lists the components that have not started.
 */
export function untilStarted(kinds: readonly string[], options: StartOptions): Promise<void> {
  const { assembly, logs } = options;
  const describe = (): string => `${notStarted(options)}; the logs are ${logs}`;
  return waitFor(options, () => assembly.ready(kinds), describe, {
    stallMs,
    pids: () => pidsOf(options),
    describeNow: () => describeStart(options),
  });
}

/**
 * Waits until the cluster is ready. There is no timeout, because an admission webhook may be blocking readiness, and
 * the user can only delete that webhook while the cluster keeps running.
 * @throws OperatingError if a component fails to start
 * @throws the signal's reason if the signal is aborted
 */
export async function untilReady(options: ReadinessOptions): Promise<void> {
  const { assembly, clock, signal, logs, onLate } = options;
  let isStarting = true;
  const started = assembly.ready().finally(() => (isStarting = false));
  markHandled(started);
  const check = async () => (isStarting ? notStarted(options) : await started.then(() => whatIsMissing(options)));
  const describeNow = (last: string): string => (last.endsWith(notStartedEnding) ? describeStart(options) : last);
  const polling = { describeNow, stallMs, pollMs, pids: () => pidsOf(options), retries: () => false };
  let look = () => findLastingProblem(options, check, polling);
  const isReady = async (): Promise<boolean> => {
    const missing = await look();
    if (missing === undefined) return true;
    onLate(`not ready after ${stallMs / 1000} s without progress: ${missing}; the logs are ${logs}`);
    look = check;
    return false;
  };
  await poll(isReady, { clock, signal, interval: latePollMs });
}

function notStarted({ assembly }: StartOptions): string {
  return `${assembly.starting.join(', ') || 'some components'} ${notStartedEnding}`;
}

function describeStart({ assembly: { starting } }: StartOptions): string {
  if (starting.length === 0) return 'checking that the cluster serves';
  return `starting ${starting[0]}${starting.length > 1 ? ' and others' : ''}`;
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

/**
 * Returns a reader that fetches only the Nodes named in the config, and no pods. The cluster may have thousands of
 * other nodes and pods, which would be too many to poll.
 */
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

/**
 * Checks whether the named leader election has a leader that has renewed its Lease since the cluster was started.
 * @returns undefined if there is such a leader, otherwise a reason (possibly empty) to append to the message
 */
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

/**
 * Tests that the cluster accepts writes by recording the start time in a ConfigMap.
 * @returns why the write failed, or undefined if it succeeded or was only denied by admission
 */
async function firstWrite({ admin, startedAtMs, signal }: ReadinessOptions): Promise<string | undefined> {
  const client = admin.api.resource(configMaps);
  const data = { startedAt: new Date(startedAtMs).toISOString() };
  try {
    const present = await unlessNotFound(client.get(recordName, { signal }));
    const record: ConfigMap = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { ...recordName }, data };
    if (present) await client.update(record, { signal });
    else await client.create(record, { signal });
    return undefined;
  } catch (error) {
    return isRefusedByAdmission(error) ? undefined : `the first write failed (${errorMessageOf(error)})`;
  }
}

/**
 * Returns true if a write was denied by a user's quota, admission policy or webhook. Such a denial does not mean that
 * the cluster is unhealthy.
 */
function isRefusedByAdmission(error: unknown): boolean {
  const type = classifyRejection({ message: errorMessageOf(error) });
  const byUsers = ['webhook-denied', 'webhook-failed', 'policy-denied', 'quota-exceeded', 'quota-uncountable'] as const;
  return byUsers.some((one) => one === type);
}
