/**
 * Turns the informers' events into the scheduler's state: the node table, the queue and the nominations. It also
 * reports each change as a cluster event, so that waiting pods are tried again.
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
import type { ClusterEvent } from './framework/cluster-event.ts';
import type { Nominations } from './framework/nominations.ts';
import type { NodeTable } from './nodes/node-table.ts';
import { computePodRequests } from './nodes/pod-requests.ts';
import type { SchedulingQueue } from './queue/scheduling-queue.ts';
import { storageKinds } from './framework/scheduling-kinds.ts';

export interface ClusterView {
  /** Counts a pod on a node before the store shows it there. */
  assume(pod: Pod, node: string): void;
  /** Takes an assumption back, unless the store shows the pod on a node by now. */
  forget(pod: Pod): void;
  /** Promises a pod a node; undefined takes the promise back. Pods that an earlier promise kept out are tried again. */
  nominate(pod: Pod, node: string | undefined): void;
  /** Stops listening to the informers. */
  close(): void;
}

export interface ClusterViewOptions {
  readonly informers: InformerFactory;
  readonly nodes: NodeTable;
  readonly queue: SchedulingQueue;
  readonly nominations: Nominations;
  /** Only pods of these schedulers are queued; all pods count on their nodes. */
  readonly schedulerNames: ReadonlySet<string>;
}

const nodeOf = ({ spec }: Pod): string => spec.nodeName ?? '';
const promiseTo = ({ status }: Pod): string | undefined =>
  status?.nominatedNodeName === '' ? undefined : status?.nominatedNodeName;

/** Whether two versions of a placed pod have the same effect on the pods that wait. */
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

  const nominate = (pod: Pod, node: string | undefined): void => {
    const key = keyOf(pod);
    const before = nominations.nodeOf(key);
    if (node === undefined) nominations.remove(key);
    else nominations.put(key, pod, node);
    // A pod that now counts on its promised node has freed nothing there.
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
    // The table counts an assumed pod already, so only the old version tells whether the binding is new.
    if (!old || hasChanged || nodeOf(old) !== node) queue.notify({ type: 'podPlaced', pod, node });
  };
  const putWaiting = (old: Pod | undefined, pod: Pod): void => {
    const [shown, known] = [promiseTo(pod), nominations.nodeOf(keyOf(pod))];
    // A nomination made in this term is valid until the store shows it. After that, the pod's status decides.
    if (known === undefined || (old && known === promiseTo(old))) nominate(pod, shown);
    queue.put(pod);
  };
  const putPod = (old: Pod | undefined, pod: Pod): void => {
    // A finished pod holds nothing on its node.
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
    queue.remove(key);
    nominate(pod, undefined);
    if (nodes.removePod(key)) queue.notify({ type: 'podRemoved', pod, node, nominated: nominations.podsOn(node) });
  };
  const nodeChanged = ({ metadata }: Node, events: readonly ClusterEvent[]): void => {
    for (const event of events) queue.notify(event);
    // The node may no longer suit the pods that were promised a place there.
    if (events.length > 0) for (const key of nominations.keysOn(metadata.name)) queue.reconsider(key);
  };
  const putNode = (old: Node | undefined, node: Node): void => {
    nodes.putNode(node);
    nodeChanged(node, nodeEvents(old, node));
  };
  const removeNode = (node: Node): void => {
    nodes.removeNode(node.metadata.name);
    nodeChanged(node, [{ type: 'nodeRemoved', node }]);
  };

  const stopListening = [
    // Nodes come first, so that a placed pod's node is known when the pod's event arrives.
    informers.informer(nodeKind).onChange({
      added: (node) => putNode(undefined, node),
      updated: putNode,
      deleted: removeNode,
    }),
    informers.informer(podKind).onChange({
      added: (pod) => putPod(undefined, pod),
      updated: putPod,
      deleted: removePod,
    }),
    ...notifyOfOtherKinds(options),
  ];

  return {
    assume(pod, node) {
      nodes.putPod(keyOf(pod), pod, node);
      nominate(pod, undefined);
    },
    nominate,
    forget(pod) {
      const current = informers.informer(podKind).get(keyOf(pod));
      // A deleted pod has left the table already, and a new pod may count there under its name.
      if (!current || current.metadata.uid !== pod.metadata.uid || nodeOf(current) !== '') return;
      const node = nodes.placeOf(keyOf(pod));
      if (nodes.removePod(keyOf(pod))) queue.notify({ type: 'podRemoved', pod, node: node ?? '' });
    },
    close: () => stopListening.forEach((stop) => stop()),
  };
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
  return events;
}

/** Tells the queue of changes to Namespaces and storage objects. Returns the functions that stop this. */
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
