/**
 * Maintains the scheduler's state (the node table, the scheduling queue and the nominations) from informer events. It
 * also reports each relevant change to the queue as a cluster event, so that unschedulable pods are retried.
 */
import {
  type KubeObject,
  type Node,
  type Pod,
  deepEqual,
  isFinished,
  isTerminating,
  namespaces,
  nodes as nodeKind,
  pods as podKind,
} from '@flotilla/api';
import { type InformerFactory, keyOf } from '@flotilla/api-client';
import type { DevicePlan } from './nodes/device-table.ts';
import { followDevices } from './follow-devices.ts';
import type { ClusterEvent } from './framework/cluster-event.ts';
import type { Nominations } from './framework/nominations.ts';
import { groupKeyOf } from './nodes/group-table.ts';
import type { NodeTable, Place } from './nodes/node-table.ts';
import { computePodRequests } from './nodes/pod-requests.ts';
import type { SchedulingQueue } from './queue/scheduling-queue.ts';
import { storageKinds } from './framework/scheduling-kinds.ts';

export interface ClusterView {
  /** Assumes a pod: accounts for it on a node before its binding appears in the informer cache. */
  assume(place: Place): void;
  /** Undoes `assume`, unless the informer cache now shows the pod as bound. */
  forget(pod: Pod): void;
  /**
   * Sets a pod's nominated node, or clears it if `node` is undefined. Pods that were blocked by the previous nomination
   * are retried.
   */
  nominate(pod: Pod, node: string | undefined, devices?: DevicePlan): void;
  /** Stops listening to the informers. */
  close(): void;
}

export interface ClusterViewOptions {
  readonly informers: InformerFactory;
  readonly nodes: NodeTable;
  readonly queue: SchedulingQueue;
  readonly nominations: Nominations;
  /**
   * The scheduler names whose pods are queued. Bound pods are accounted on their nodes regardless of their scheduler.
   */
  readonly schedulerNames: ReadonlySet<string>;
}

const nodeOf = ({ spec }: Pod): string => spec.nodeName ?? '';
const promiseTo = ({ status }: Pod): string | undefined =>
  status?.nominatedNodeName === '' ? undefined : status?.nominatedNodeName;

/** Returns true if two versions of a bound pod have the same effect on the scheduling of other pods. */
function countsAlike(a: Pod, b: Pod): boolean {
  return (
    a.metadata.uid === b.metadata.uid &&
    isTerminating(a) === isTerminating(b) &&
    computePodRequests(a).key === computePodRequests(b).key &&
    deepEqual(a.metadata.labels, b.metadata.labels)
  );
}

export function createClusterView(options: ClusterViewOptions): ClusterView {
  const { informers, nodes, queue, nominations, schedulerNames } = options;

  const nominate = (pod: Pod, node: string | undefined, devices?: DevicePlan): void => {
    const key = keyOf(pod);
    const before = nominations.nodeOf(key);
    if (node === undefined) nominations.remove(key);
    else nominations.put(key, pod, node, devices);
    // Report freed capacity only if the pod has really left its previously nominated node. A pod that is now assumed or
    // bound on that node still uses its resources.
    if (before === undefined || before === node || before === nodes.placeOf(key)) return;
    queue.notify({ type: 'podRemoved', pod, node: before });
  };
  const putPlaced = (old: Pod | undefined, pod: Pod): void => {
    const key = keyOf(pod);
    const node = nodeOf(pod);
    const countedOn = nodes.placeOf(key);
    nodes.putPod(key, pod, node);
    queue.remove(key);
    nominate(pod, undefined);
    const hasChanged = old !== undefined && !countsAlike(old, pod);
    if (old && countedOn !== undefined && (hasChanged || countedOn !== node)) {
      queue.notify({ type: 'podRemoved', pod: old, node: countedOn });
    }
    // An assumed pod is already in the node table, so compare with the pod's previous version to detect a new binding.
    if (!old || hasChanged || nodeOf(old) !== node) queue.notify({ type: 'podPlaced', pod, node });
  };
  const putWaiting = (old: Pod | undefined, pod: Pod): void => {
    const [shown, known] = [promiseTo(pod), nominations.nodeOf(keyOf(pod))];
    // A nomination that this leader has made takes precedence until it appears in the pod's status. From then on,
    // `status.nominatedNodeName` is authoritative.
    if (known !== shown && (known === undefined || (old && known === promiseTo(old)))) nominate(pod, shown);
    queue.put(pod);
  };
  const putPod = (old: Pod | undefined, pod: Pod): void => {
    nodes.groups.noteOutcome(pod);
    // A finished pod is removed, because it no longer uses any resources on its node.
    if (isFinished(pod)) removePod(old ?? pod);
    else if (nodeOf(pod) !== '') putPlaced(old, pod);
    else if (isTerminating(pod)) removePod(pod);
    else if (schedulerNames.has(pod.spec.schedulerName ?? '') && nodes.placeOf(keyOf(pod)) === undefined) {
      putWaiting(old, pod);
    }
  };
  const removePod = (pod: Pod): void => {
    const key = keyOf(pod);
    const node = nodes.placeOf(key) ?? '';
    const wasNominated = nominations.nodeOf(key) !== undefined;
    queue.remove(key);
    nominate(pod, undefined);
    if (nodes.removePod(key)) queue.notify({ type: 'podRemoved', pod, node, nominated: nominations.podsOn(node) });
    // Without this pod, its group may have to give up its nominations.
    const group = wasNominated ? groupKeyOf(pod) : undefined;
    if (group !== undefined) queue.reconsiderGroup(group);
  };

  const stopListening = [
    // Register the node handler first, so that a bound pod's node is already known when the pod's event arrives.
    followNodes(options),
    ...followDevices({ informers, devices: nodes.devices, queue, podChanged: (pod) => putPod(pod, pod) }),
    informers.informer(podKind).onChange({
      added: (pod) => putPod(undefined, pod),
      updated: putPod,
      deleted(pod) {
        nodes.groups.noteOutcome(pod, { isDeleted: true });
        removePod(pod);
      },
    }),
    ...notifyOfOtherKinds(options),
  ];

  return {
    assume(place) {
      nodes.add(place);
      nominate(place.pod, undefined);
    },
    nominate,
    forget(pod) {
      const current = informers.informer(podKind).get(keyOf(pod));
      // Do nothing if the pod was deleted or is now bound. A deleted pod is already gone from the node table, where a
      // new pod with the same name may have taken its place.
      if (!current || current.metadata.uid !== pod.metadata.uid || nodeOf(current) !== '') return;
      const node = nodes.placeOf(keyOf(pod));
      if (nodes.removePod(keyOf(pod))) queue.notify({ type: 'podRemoved', pod, node: node ?? '' });
    },
    close: () => stopListening.forEach((stop) => stop()),
  };
}

/** Keeps the nodes of the table in step with their informer. Returns the function that unregisters the handlers. */
function followNodes({ informers, nodes, queue, nominations }: ClusterViewOptions): () => void {
  const nodeChanged = ({ metadata }: Node, events: readonly ClusterEvent[]): void => {
    for (const event of events) queue.notify(event);
    // Retry the pods that are nominated for this node, because the changed node may no longer fit them.
    if (events.length > 0) for (const key of nominations.keysOn(metadata.name)) queue.reconsider(key);
  };
  const putNode = (old: Node | undefined, node: Node): void => {
    nodes.putNode(node);
    nodeChanged(node, nodeEvents(old, node));
  };
  return informers.informer(nodeKind).onChange({
    added: (node) => putNode(undefined, node),
    updated: putNode,
    deleted(node) {
      nodes.removeNode(node.metadata.name);
      nodeChanged(node, [{ type: 'nodeRemoved', node }]);
    },
  });
}

function nodeEvents(old: Node | undefined, node: Node): ClusterEvent[] {
  if (!old) return [{ type: 'nodeAdded', node }];
  const events: ClusterEvent[] = [];
  if (!deepEqual(old.spec?.taints, node.spec?.taints)) events.push({ type: 'nodeTaintsChanged', node });
  if (!deepEqual(old.metadata.labels, node.metadata.labels)) events.push({ type: 'nodeLabelsChanged', node });
  if (!deepEqual(old.status?.allocatable, node.status?.allocatable)) {
    events.push({ type: 'nodeAllocatableChanged', node });
  }
  if (old.spec?.unschedulable !== node.spec?.unschedulable) events.push({ type: 'nodeSchedulableChanged', node });
  if (!deepEqual(old.status?.declaredFeatures, node.status?.declaredFeatures)) {
    events.push({ type: 'nodeFeaturesChanged', node });
  }
  return events;
}

/**
 * Notifies the scheduling queue of changes to Namespace labels and storage objects. Returns the functions that
 * unregister these handlers.
 */
function notifyOfOtherKinds({ informers, queue }: ClusterViewOptions): readonly (() => void)[] {
  const storageChanged = (object: KubeObject): void => queue.notify({ type: 'storageChanged', object });
  return [
    informers.informer(namespaces).onChange({
      updated({ metadata: old }, { metadata }) {
        if (!deepEqual(old.labels, metadata.labels)) queue.notify({ type: 'namespaceLabelsChanged' });
      },
    }),
    ...storageKinds.map((kind) =>
      informers.informer(kind).onChange({
        added: storageChanged,
        updated: (_old, object) => storageChanged(object),
        deleted: storageChanged,
      }),
    ),
  ];
}
