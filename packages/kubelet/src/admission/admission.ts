/**
 * The node's own check of a pod, as the last one before it runs: the scheduler may have decided on an old view, and a pod may name its
 * node itself. A refused pod fails; its controller makes another.
 */
import {
  nodes,
  podResources,
  requiredNodeMatcher,
  roomRefusalOf,
  shortageOf,
  tolerates,
  type Node,
  type Pod,
  type ResourceList,
  type RoomQuestion,
} from '@flotilla/api';
import { isNotFound, type ApiClient } from '@flotilla/api-client';
import { nodeOperatingSystem } from '@flotilla/linux';
import type { Capacity } from '../node/machine.ts';
import { isStatic } from '../pod/pod-source.ts';
import { sharedLimits } from '../pod/pod-limits.ts';
import type { PodFailure } from '../worker/surroundings.ts';

export interface NodeSources {
  readonly client: ApiClient;
  readonly nodeName: string;
  /** The labels that the kubelet itself gives its node. */
  readonly labels: Readonly<Record<string, string>>;
  /** The Node as it was last seen. */
  readonly known: Node | undefined;
  readonly signal: AbortSignal;
}

/** A pod that runs already is not thrown out because the kubelet was restarted. */
function wasAdmitted({ status }: Pod): boolean {
  return status?.startTime !== undefined;
}

/**
 * Why the pod does not belong on this node. The scheduler may have seen a new label before the kubelet has, so a refusal rests on a Node
 * that was read just now. A static pod does not wait for the API server. Rejects with the client's errors.
 */
export async function placementRefusalOf(pod: Pod, sources: NodeSources): Promise<PodFailure | undefined> {
  const { nodeName: name, labels, known } = sources;
  if (wasAdmitted(pod)) return undefined;
  const judge = (node: Node | undefined): PodFailure | undefined =>
    mismatchOf(pod, {
      apiVersion: 'v1',
      kind: 'Node',
      spec: node?.spec ?? {},
      metadata: { name, labels: { ...node?.metadata.labels, ...labels } },
    });
  if (isStatic(pod)) return judge(known);
  if (known && !judge(known)) return undefined;
  return judge(await readNode(sources));
}

async function readNode({ client, nodeName: name, signal }: NodeSources): Promise<Node | undefined> {
  try {
    return await client.resource(nodes).get({ name }, { signal });
  } catch (error) {
    if (!isNotFound(error)) throw error;
    return undefined;
  }
}

/**
 * The amounts that the pod is held to. Others write extended resources into the Node, so the Node is read for a pod that asks for a
 * resource which the kubelet does not measure. Rejects with the client's errors.
 */
export async function allocatableFor(pod: Pod, measured: Capacity, sources: NodeSources): Promise<ResourceList> {
  const asksForMore = Object.keys(podResources(pod.spec, 'requests')).some((resource) => !(resource in measured));
  if (!asksForMore || wasAdmitted(pod) || isStatic(pod)) return measured;
  return { ...(await readNode(sources))?.status?.allocatable, ...measured };
}

function mismatchOf(pod: Pod, node: Node): PodFailure | undefined {
  const { os, tolerations = [] } = pod.spec;
  if (os && os.name !== nodeOperatingSystem) {
    return { reason: 'PodOSNotSupported', message: "Failed to admit pod as the OS field doesn't match node OS" };
  }
  if (requiredNodeMatcher(pod.spec)?.(node) === false) {
    return {
      reason: 'NodeAffinity',
      message: "Predicate NodeAffinity failed: node(s) didn't match Pod's node affinity/selector",
    };
  }
  const taints = isStatic(pod) ? [] : (node.spec.taints ?? []);
  if (taints.every((taint) => taint.effect !== 'NoExecute' || tolerates(tolerations, taint))) return undefined;
  return {
    reason: 'TaintToleration',
    message: "Predicate TaintToleration failed: node(s) had taints that the pod didn't tolerate",
  };
}

/** Why the node has no room for the pod. */
export function refusalOf(question: RoomQuestion): PodFailure | undefined {
  return wasAdmitted(question.pod) ? undefined : roomRefusalOf(question);
}

/** Why a pod that runs can't have other resources: never on this node (`Infeasible`), or not now (`Deferred`). */
export function resizeRefusalOf(question: RoomQuestion): PodFailure | undefined {
  const [shared] = sharedLimits(question.pod);
  if (shared !== undefined)
    return { reason: 'Infeasible', message: `Containers can't share the pod's limit of ${shared}` };
  const shortage = shortageOf('cpu', question) ?? shortageOf('memory', question);
  return shortage && { reason: shortage.isTooLarge ? 'Infeasible' : 'Deferred', message: shortage.refusal.message };
}
