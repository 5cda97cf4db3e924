/**
 * Runs the controller of the `capacity` add-on. Several replicas may run, but only the elected leader reconciles. Its
 * writes are fenced, so they fail once it has lost leadership.
 */
import type { KubeObject, Pod } from '@flotilla/api';
import { type ApiClient, keyOf, type Replication } from '@flotilla/api-client';
import { type ControllerTerm, startController } from '@flotilla/api-client/controller';
import { type Clock, type Logger, type Running, errorMessageOf, repeat, silentLogger } from '@flotilla/base';
import { type PerResource, amountsIn, perResource } from '../resources.ts';
import { podTargetKeys } from '../right-sizing/autoscaler.ts';
import { oomKilledAtMs } from '../right-sizing/recommender.ts';
import { type Usage, byTarget, createCaches, readUsage } from './caches.ts';
import { createReclaimer } from './reclaim.ts';
import { rightSizer } from './right-size.ts';
import { electionName } from './rights.ts';

export interface CapacityControllerOptions {
  /** The API client. The caller owns it and must close it. */
  readonly client: ApiClient;
  /** This replica's identity in leader election. It must be unique per process. */
  readonly identity: string;
  /** The duration of the leader election lease, in seconds. Default: 15. */
  readonly leaseTtlSeconds?: number | undefined;
  /**
   * Tells leader election how the controller is replicated. A sole replica can then hold a long lease, and take over
   * immediately after a restart. See `LeaderElectorOptions`.
   */
  readonly replication?: Replication | undefined;
  readonly logger?: Logger;
  readonly clock?: Clock;
}

/**
 * The interval between rounds. In each round, the controller reads the usage of all pods and reconciles all nodes and
 * VerticalPodAutoscalers.
 */
const roundMs = 15_000;

export function startCapacityController(options: CapacityControllerOptions): Running {
  return startController({
    logger: silentLogger,
    ...options,
    name: electionName,
    eventSource: 'capacity-controller',
    setup,
  });
}

async function setup(term: ControllerTerm): Promise<void> {
  const { client, recorder, clock, logger, signal } = term;
  const caches = createCaches(term);
  let usage: Usage = new Map();
  let largestNode: PerResource = { cpu: 0, memory: 0 };
  const dependencies = { client, caches, recorder, clock, usageOf: (pod: Pod) => usage.get(keyOf(pod)) };
  // Nodes and autoscalers have separate work queues, so that a large number of autoscalers cannot delay the eviction of
  // batch pods from a node.
  const nodeQueue = term.queue({ name: 'nodes', workers: 4, reconcile: createReclaimer(dependencies) });
  const rightSize = rightSizer(dependencies, () => largestNode);
  const autoscalerQueue = term.queue({ name: 'autoscalers', workers: 4, reconcile: rightSize });

  const enqueue = (autoscaler: KubeObject): void => autoscalerQueue.add(keyOf(autoscaler));
  caches.autoscalers.onChange({
    added: enqueue,
    updated: (old, next) => void (old.metadata.generation === next.metadata.generation || enqueue(next)),
  });
  const killsOf = ({ status }: Pod) => status?.containerStatuses?.map(oomKilledAtMs).filter(Boolean).join() ?? '';
  caches.pods.onChange({
    updated(old, pod) {
      if (killsOf(old) === killsOf(pod)) return;
      for (const target of podTargetKeys(pod)) caches.autoscalers.byIndex(byTarget, target).forEach(enqueue);
    },
  });
  caches.nodes.onChange({ deleted: (node) => nodeQueue.add(keyOf(node)) });

  const startRound = async (): Promise<void> => {
    usage = await readUsage(client, { signal }).catch((error: unknown) => {
      if (!signal.aborted) logger.warn('failed to read the usage of pods', { reason: errorMessageOf(error) });
      return new Map();
    });
    const sizes = caches.nodes.list().map(({ status }) => amountsIn(status?.allocatable));
    largestNode = perResource((name) => Math.max(0, ...sizes.map((size) => size[name])));
    for (const node of caches.nodes.list()) nodeQueue.add(keyOf(node));
    caches.autoscalers.list().forEach(enqueue);
  };

  // Run the first polling round before setup returns. It reads the pod usage and node sizes that the queue workers
  // need.
  await term.waitForSync();
  await startRound();
  term.tasks.run('rounds', () => repeat(startRound, { clock, signal, periodMs: roundMs, initialDelayMs: roundMs }));
}
