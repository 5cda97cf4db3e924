/**
 * The pod garbage collector. It deletes pods on nodes that no longer exist, terminating pods on nodes that are out of
 * service, terminating pods that were never scheduled, and the oldest finished pods when their number exceeds a
 * threshold.
 */
import { type Node, type Pod, isFinished, isReady, isTerminating, nodes, pods } from '@flotilla/api';
import { isLeaderFenced, keyOf, unlessNotFound } from '@flotilla/api-client';
import type { Index } from '../caches/caches.ts';
import type { ControllerContext, ControllerDefinition } from '../framework/controller.ts';
import { hasOutOfServiceTaint } from '../node-lifecycle/taints.ts';
import { byNode } from '../pod/indexes.ts';
import { markPod, removePod } from '../pod/removal.ts';

/** The only queue key of this controller. Each reconcile checks all pods that may need to be deleted. */
const sweepKey = 'all pods';
const sweepEveryMs = 20_000;
/**
 * How long a node must be missing before its pods are deleted, in milliseconds. The delay allows the Node to be
 * recreated with the same name.
 */
const quarantineMs = 40_000;
/** Maximum number of pods that are deleted concurrently. */
const batchSize = 50;

/** Indexes the pods that are candidates for garbage collection, so that a sweep does not have to scan all pods. */
const byFate: Index<Pod> = {
  name: 'fate',
  valuesOf: (pod) => {
    if (isTerminating(pod) && (pod.spec.nodeName ?? '') === '') return ['never ran'];
    return isFinished(pod) && !isTerminating(pod) ? ['finished'] : [];
  },
};

export const podGarbageCollector: ControllerDefinition = {
  name: 'pod-garbage-collector-controller',
  serviceAccount: 'pod-garbage-collector',
  workers: 1,
  reads: [nodes, pods],
  register(context) {
    const { caches, client, clock, enqueueOn, queue } = context;
    const missingSince = new Map<string, number>();
    enqueueOn(nodes, (node, change) => (change === 'deleted' || isOutOfService(node) ? [sweepKey] : []));
    enqueueOn(pods, (pod) => (byFate.valuesOf(pod).includes('never ran') ? [sweepKey] : []));
    queue.add(sweepKey);

    const vanishedNodes = async (signal: AbortSignal): Promise<readonly string[]> => {
      const named = caches.of(pods).valuesIn(byNode);
      const missing = named.filter((name) => !caches.of(nodes).get(name));
      const stillMissing = new Set(missing);
      for (const name of missingSince.keys()) if (!stillMissing.has(name)) missingSince.delete(name);
      for (const name of missing) if (!missingSince.has(name)) missingSince.set(name, clock.monotonicMs());
      const due = missing.filter((name) => clock.monotonicMs() - (missingSince.get(name) ?? 0) >= quarantineMs);
      const gone = await Promise.all(due.map(async (name) => ((await isGone(context, name, signal)) ? [name] : [])));
      return gone.flat();
    };

    return async (_, signal) => {
      const cache = caches.of(pods);
      const orphans = (await vanishedNodes(signal)).flatMap((name) => cache.find(byNode, name));
      const orphanFailures = await inBatches(orphans, (pod) =>
        removeLost(context, { pod, message: 'PodGC: node no longer exists' }, signal),
      );
      const stranded = caches
        .of(nodes)
        .list()
        .filter(isOutOfService)
        .flatMap(({ metadata }) => cache.find(byNode, metadata.name).filter(isTerminating));
      const strandedFailures = await inBatches(stranded, (pod) =>
        removeLost(context, { pod, message: 'PodGC: node is out of service' }, signal),
      );
      const unneededFailures = await inBatches(unneeded(context), async (pod) => {
        // Mark an unscheduled pod as Failed first, because a Job may be waiting for the pod to finish and no kubelet
        // will ever report that.
        if (!isFinished(pod)) await markPod(client, { pod, phase: 'Failed', nowMs: clock.wallMs() }, signal);
        await removePod(client, pod, { graceSeconds: 0, signal });
      });
      const failures = [...orphanFailures, ...strandedFailures, ...unneededFailures];
      if (failures.length > 0) throw failures.find(isLeaderFenced) ?? failures[0];
      return { requeueAfterMs: sweepEveryMs };
    };
  },
};

/**
 * Calls `act` for all pods, in batches. A failure does not stop the remaining pods, because the API server may
 * permanently reject writes to one pod, for example because it is too large.
 * @returns the errors of the failed calls
 */
async function inBatches(all: readonly Pod[], act: (pod: Pod) => Promise<void>): Promise<readonly unknown[]> {
  const failures: unknown[] = [];
  for (let start = 0; start < all.length; start += batchSize) {
    const outcomes = await Promise.allSettled(all.slice(start, start + batchSize).map(act));
    for (const outcome of outcomes) if (outcome.status === 'rejected') failures.push(outcome.reason);
  }
  return failures;
}

/**
 * Returns true if the node is not ready and has the out-of-service taint, with which an administrator declares that the
 * machine is shut down.
 */
function isOutOfService(node: Node): boolean {
  return !isReady(node) && hasOutOfServiceTaint(node);
}

async function isGone({ client }: ControllerContext, name: string, signal: AbortSignal): Promise<boolean> {
  return !(await unlessNotFound(client.resource(nodes).get({ name }, { signal })));
}

async function removeLost(
  { client, clock }: ControllerContext,
  { pod, message }: { readonly pod: Pod; readonly message: string },
  signal: AbortSignal,
): Promise<void> {
  const condition = {
    type: 'DisruptionTarget',
    status: 'True',
    reason: 'DeletionByPodGC',
    message,
    observedGeneration: pod.metadata.generation,
  } as const;
  const phase = isFinished(pod) ? undefined : 'Failed';
  await markPod(client, { pod, condition, phase, nowMs: clock.wallMs() }, signal);
  await removePod(client, pod, { graceSeconds: 0, signal });
}

function unneeded({ caches, settings }: ControllerContext): readonly Pod[] {
  const cache = caches.of(pods);
  const finished = [...cache.find(byFate, 'finished')];
  const surplus = finished.length - settings.terminatedPodThreshold;
  const oldest = surplus > 0 ? finished.sort(oldestFirst).slice(0, surplus) : [];
  return [...cache.find(byFate, 'never ran'), ...oldest];
}

function oldestFirst(a: Pod, b: Pod): number {
  const age = (pod: Pod): string => `${pod.metadata.creationTimestamp} ${keyOf(pod)}`;
  return age(a) < age(b) ? -1 : 1;
}
