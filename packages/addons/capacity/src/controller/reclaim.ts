/**
 * Reconciles resource reclamation for one node. It publishes the node's unused capacity as batch resources in the Node
 * status, and evicts batch pods when other pods need that capacity back.
 */
import {
  type Node,
  type Pod,
  type ResourceList,
  batchResources,
  isBatchPod,
  isFinished,
  nodes,
  podResources,
  pods,
  quantityUnits,
  timestamp,
} from '@flotilla/api';
import { type ApiClient, type Reconcile, unlessNotFound } from '@flotilla/api-client';
import { allEnded } from '@flotilla/base';
import { type NodeState, planNode } from '../reclamation/plan.ts';
import {
  type PerResource,
  type ResourceName,
  amountsIn,
  mebibyte,
  perResource,
  formatResourceQuantity,
  resourceNames,
  sumResources,
} from '../resources.ts';
import { type Dependencies, byNode } from './caches.ts';

/**
 * The maximum termination grace period for an evicted batch pod. The pod's own `terminationGracePeriodSeconds` applies
 * if it is shorter.
 */
const graceSeconds = 10;
/**
 * The step in which a node offers batch resources, as a fraction of its allocatable resources. Each offer is rounded
 * down to a whole number of steps, which limits the number of Node status writes.
 */
const offerStep = 0.01;

export function createReclaimer(dependencies: Dependencies): Reconcile {
  const { client, caches, clock } = dependencies;
  const states = new Map<string, NodeState>();

  return async (name, signal) => {
    const node = caches.nodes.get(name);
    if (!node) return void states.delete(name);
    const live = caches.pods.byIndex(byNode, name).filter((pod) => !isFinished(pod));
    const allocatable = amountsIn(node.status?.allocatable);
    const ordinary = live
      .filter((pod) => !isBatchPod(pod))
      .map((pod) => {
        const containers = dependencies.usageOf(pod);
        const request = amountsIn(podResources(pod.spec, 'requests'));
        return { uid: pod.metadata.uid ?? '', request, usage: containers && sumResources([...containers.values()]) };
      });
    const batch = live
      .filter(isAdmitted)
      .filter((pod) => isBatchPod(pod) && (pod.metadata.deletionGracePeriodSeconds ?? Infinity) > graceSeconds)
      .map((pod) => ({
        object: pod,
        request: batchAmountsIn(podResources(pod.spec, 'requests')),
        priority: pod.spec.priority ?? 0,
        createdMs: Date.parse(pod.metadata.creationTimestamp ?? ''),
      }));
    const { state, offer, victims } = planNode(
      { allocatable, ordinary, batch, atMs: clock.wallMs() },
      states.get(name),
    );
    states.set(name, state);
    const steps = perResource((one) => Math.max(1, allocatable[one] * offerStep));
    const rounded = perResource((one) => Math.floor(offer[one] / steps[one]) * steps[one]);
    // Publish the node's reduced capacity for batch pods before evicting, so that the scheduler does not place an
    // evicted pod's replacement on this node. The evictions are in `finally` so that they happen even if that write
    // fails.
    try {
      await publish(client, node, rounded, signal);
    } finally {
      await allEnded(
        victims.map(({ pod, resource }) => unlessNotFound(evict(dependencies, pod.object, resource, signal))),
      );
    }
  };
}

/**
 * Returns true if the kubelet has admitted the pod. A pod that sets `nodeName` bypasses the scheduler and can request
 * any amount, so it must not cause evictions of other pods before it is admitted.
 */
function isAdmitted({ status }: Pod): boolean {
  return status?.startTime !== undefined || status?.phase === 'Running';
}

/** Sets the batch resources of all nodes to zero. Called when the add-on is disabled. */
export async function withdrawOffers(client: ApiClient): Promise<void> {
  const { items } = await client.resource(nodes).list();
  for (const node of items) await unlessNotFound(publish(client, node, { cpu: 0, memory: 0 }));
}

export function batchAmountsIn(list: ResourceList | undefined): PerResource {
  return perResource((name) => quantityUnits(list?.[batchResources[name]] ?? '0'));
}

async function publish(
  client: ApiClient,
  { metadata, status }: Node,
  offer: PerResource,
  signal?: AbortSignal,
): Promise<void> {
  const whole = { cpu: Math.floor(offer.cpu), memory: Math.floor(offer.memory / mebibyte) * mebibyte };
  const present = batchAmountsIn(status?.allocatable);
  if (status?.allocatable?.[batchResources.cpu] && resourceNames.every((name) => present[name] === whole[name])) return;
  const list = {
    [batchResources.cpu]: `${whole.cpu}`,
    [batchResources.memory]: formatResourceQuantity('memory', whole.memory),
  };
  const patch = {
    type: 'application/merge-patch+json',
    body: { status: { capacity: list, allocatable: list } },
  } as const;
  await client.resource(nodes).patch(metadata, patch, { subresource: 'status', signal });
}

/**
 * Evicts a batch pod: adds the DisruptionTarget condition, deletes the pod and records an Event. Like preemption, it
 * ignores PodDisruptionBudgets, which would let a batch pod keep resources that production pods need.
 */
async function evict(
  { client, recorder, clock }: Dependencies,
  pod: Pod,
  resource: ResourceName,
  signal: AbortSignal,
): Promise<void> {
  const { uid } = pod.metadata;
  const cause = {
    reason: 'Reclaimed',
    message: `Other pods on node ${pod.spec.nodeName} need the ${resource} that this batch pod was lent`,
  };
  const condition = {
    type: 'DisruptionTarget',
    status: 'True',
    ...cause,
    lastTransitionTime: timestamp(clock.wallMs()),
  };
  const body = { metadata: { uid }, status: { conditions: [condition] } };
  await client
    .resource(pods)
    .patch(pod.metadata, { type: 'application/strategic-merge-patch+json', body }, { subresource: 'status', signal });
  const gracePeriodSeconds = Math.min(graceSeconds, Number(pod.spec.terminationGracePeriodSeconds ?? Infinity));
  await client.resource(pods).delete(pod.metadata, { gracePeriodSeconds, preconditions: { uid } }, { signal });
  recorder.record(pod, { type: 'Warning', ...cause });
}
