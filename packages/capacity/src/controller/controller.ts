/** The controller of the add-on. Several may run; one leads, and its writes carry the fence of its term. */
import type { KubeObject, Pod } from '@flotilla/api';
import {
  type ApiClient,
  type LeaderTerm,
  createEventRecorder,
  createLeaderElector,
  createWorkQueue,
  keyOf,
  runWorkers,
} from '@flotilla/api-client';
import {
  type Clock,
  type Logger,
  type Running,
  createTaskGroup,
  messageOf,
  silentLogger,
  sleep,
  systemClock,
} from '@flotilla/base';
import { type PerResource, amountsIn, perResource } from '../resources.ts';
import { targetsOf } from '../right-sizing/autoscaler.ts';
import { oomKilledAtMs } from '../right-sizing/recommender.ts';
import { type Usage, byTarget, createCaches, readUsage } from './caches.ts';
import { reclaimer } from './reclaim.ts';
import { rightSizer } from './right-size.ts';
import { electionName } from './rights.ts';

export interface CapacityControllerOptions {
  /** The caller owns the client, and must close it. */
  readonly client: ApiClient;
  /** The candidate's name in leader election; unique per process. */
  readonly identity: string;
  /** Default: 15. */
  readonly leaseTtlSeconds?: number | undefined;
  readonly logger?: Logger;
  readonly clock?: Clock;
}

/** Each round reads the usage of all pods, and reconciles all nodes and autoscalers. */
const roundMs = 15_000;

export function startCapacityController(options: CapacityControllerOptions): Running {
  const { client, identity, leaseTtlSeconds: ttlSeconds = 15, logger = silentLogger, clock = systemClock } = options;
  const group = createTaskGroup();
  const onStartedLeading = (term: LeaderTerm) => lead(term, { clock, logger });
  const elector = createLeaderElector({
    client,
    name: electionName,
    identity,
    ttlSeconds,
    onStartedLeading,
    clock,
    logger,
  });
  group.run('capacity controller', (signal) => elector.run(signal));
  return { stopped: group.stopped, close: () => group.close() };
}

async function lead(
  { client, signal }: LeaderTerm,
  { clock, logger }: { clock: Clock; logger: Logger },
): Promise<void> {
  const group = createTaskGroup();
  const caches = createCaches(client, { clock, logger });
  const recorder = createEventRecorder({ client, component: 'capacity-controller', clock, logger });
  // Two queues, so that no number of autoscalers can delay an eviction.
  const [autoscalerQueue, nodeQueue] = [createWorkQueue({ clock }), createWorkQueue({ clock })];
  let usage: Usage = new Map();
  let largestNode: PerResource = { cpu: 0, memory: 0 };
  const dependencies = { client, caches, recorder, clock, usageOf: (pod: Pod) => usage.get(keyOf(pod)) };

  const enqueue = (autoscaler: KubeObject): void => autoscalerQueue.add(keyOf(autoscaler));
  caches.autoscalers.onChange({
    added: enqueue,
    updated: (old, next) => void (old.metadata.generation === next.metadata.generation || enqueue(next)),
  });
  const killsOf = ({ status }: Pod) => status?.containerStatuses?.map(oomKilledAtMs).filter(Boolean).join() ?? '';
  caches.pods.onChange({
    updated(old, pod) {
      if (killsOf(old) === killsOf(pod)) return;
      for (const target of targetsOf(pod)) caches.autoscalers.byIndex(byTarget, target).forEach(enqueue);
    },
  });
  caches.nodes.onChange({ deleted: (node) => nodeQueue.add(keyOf(node)) });

  const startRound = async (): Promise<void> => {
    usage = await readUsage(client, { signal }).catch((error: unknown) => {
      if (!signal.aborted) logger.warn('failed to read the usage of pods', { reason: messageOf(error) });
      return new Map();
    });
    const sizes = caches.nodes.list().map(({ status }) => amountsIn(status?.allocatable));
    largestNode = perResource((name) => Math.max(0, ...sizes.map((size) => size[name])));
    for (const node of caches.nodes.list()) nodeQueue.add(keyOf(node));
    caches.autoscalers.list().forEach(enqueue);
  };
  const keepRounds = async (): Promise<void> => {
    for (await sleep(clock, roundMs, group.signal); !group.signal.aborted; await sleep(clock, roundMs, group.signal))
      await startRound();
  };

  try {
    for (const informer of Object.values(caches)) informer.start(group);
    await Promise.all(Object.values(caches).map((informer) => informer.waitForSync(signal)));
    await startRound();
    group.run('rounds', keepRounds);
    await Promise.all([
      runWorkers(nodeQueue, { workers: 4, reconcile: reclaimer(dependencies), signal, logger }),
      runWorkers(autoscalerQueue, {
        workers: 4,
        reconcile: rightSizer(dependencies, () => largestNode),
        signal,
        logger,
      }),
    ]);
  } finally {
    for (const part of [autoscalerQueue, nodeQueue, recorder]) part.close();
    await group.close();
  }
}
