/**
 * Pod admission: the last check before a pod runs. The scheduler may have decided on a stale view, and a pod may bypass
 * it by setting `nodeName`. A rejected pod fails, and its controller replaces it.
 */
import {
  isFinished,
  nodes,
  podResources,
  requiredNodeMatcher,
  fitRejection,
  findResourceShortage,
  tolerates,
  type Node,
  type Pod,
  type ResourceList,
  type FitCheck,
} from '@flotilla/api';
import { isNotFound, type ApiClient } from '@flotilla/api-client';
import { nodeOperatingSystem } from '@flotilla/linux';
import type { Capacity } from '../node/allocatable.ts';
import type { NodeDescription } from '../node/node-description.ts';
import { podIdentityOf } from '../pod/pod-identity.ts';
import { isStatic } from '../pod/pod-source.ts';
import { sharedLimits } from '../pod/pod-limits.ts';
import { findForbiddenSysctl } from '../pod/sysctls.ts';
import type { PodFailure } from '../pod/pod-events.ts';

export interface PodAdmission {
  /** Returns why the pod is rejected; otherwise it now holds its resources. Rejects with the client's errors. */
  admit(pod: Pod, signal: AbortSignal): Promise<PodFailure | undefined>;
  /** Why a running pod's new resources do not fit: `Infeasible` on this node, or `Deferred` for now. */
  admitResize(pod: Pod): PodFailure | undefined;
}

export interface PodAdmissionOptions {
  readonly client: ApiClient;
  readonly node: NodeDescription;
  readonly allowedUnsafeSysctls: readonly string[];
  currentNode(): Node | undefined;
  /** All pods that are bound to the node. */
  pods(): readonly Pod[];
  isShuttingDown(): boolean;
  /** Why node pressure rejects the pod; undefined if it does not. */
  pressureRejectionOf(pod: Pod): PodFailure | undefined;
}

export function createPodAdmission(options: PodAdmissionOptions): PodAdmission {
  const { client } = options;
  const { nodeName, labels, allocatable } = options.node;
  /** Keyed by UID. A pod holds its resources from admission on, even before its status has a start time. */
  let admitted: ReadonlySet<string> = new Set();
  const holdsResources = (pod: Pod): boolean =>
    (wasAdmitted(pod) || admitted.has(podIdentityOf(pod).uid)) && !isFinished(pod);
  const othersOf = (pod: Pod): readonly Pod[] =>
    options.pods().filter((one) => podIdentityOf(one).uid !== podIdentityOf(pod).uid && holdsResources(one));

  return {
    async admit(pod, signal) {
      const sources = { client, nodeName, labels, known: options.currentNode(), signal };
      const mismatch = await placementRejectionOf(pod, sources);
      const available = await allocatableFor(pod, allocatable, sources);
      if (options.isShuttingDown()) {
        return { reason: 'NodeShutdown', message: 'Pod was rejected as the node is shutting down.' };
      }
      const others = othersOf(pod);
      const rejection =
        options.pressureRejectionOf(pod) ??
        sysctlRejectionOf(pod, options) ??
        mismatch ??
        fitRejectionOf({ pod, others, allocatable: available });
      const holders = rejection || isStatic(pod) ? others : [...others, pod];
      admitted = new Set(holders.map((one) => podIdentityOf(one).uid));
      return rejection;
    },
    admitResize: (pod) => resizeRejectionOf({ pod, others: othersOf(pod), allocatable }),
  };
}

interface NodeSources {
  readonly client: ApiClient;
  readonly nodeName: string;
  /** The labels that the kubelet itself gives its node. */
  readonly labels: Readonly<Record<string, string>>;
  /** The Node as it was last seen. */
  readonly known: Node | undefined;
  readonly signal: AbortSignal;
}

/** A kubelet restart must not reject pods that are already running. */
function wasAdmitted({ status }: Pod): boolean {
  return status?.startTime !== undefined;
}

/**
 * Checks OS, node affinity and taints. The scheduler may have seen a new label before the kubelet has, so a rejection is
 * confirmed against a fresh read of the Node. A static pod does not wait for the API server.
 */
async function placementRejectionOf(pod: Pod, sources: NodeSources): Promise<PodFailure | undefined> {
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

/** Others write extended resources to the Node, so it is read if the pod requests one that the kubelet does not measure. */
async function allocatableFor(pod: Pod, measured: Capacity, sources: NodeSources): Promise<ResourceList> {
  const requestsExtended = Object.keys(podResources(pod.spec, 'requests')).some((resource) => !(resource in measured));
  if (!requestsExtended || wasAdmitted(pod) || isStatic(pod)) return measured;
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

function sysctlRejectionOf(pod: Pod, { allowedUnsafeSysctls }: PodAdmissionOptions): PodFailure | undefined {
  const message = wasAdmitted(pod) ? undefined : findForbiddenSysctl(pod, allowedUnsafeSysctls);
  return message === undefined ? undefined : { reason: 'SysctlForbidden', message };
}

function fitRejectionOf(question: FitCheck): PodFailure | undefined {
  return wasAdmitted(question.pod) ? undefined : fitRejection(question);
}

function resizeRejectionOf(question: FitCheck): PodFailure | undefined {
  const [shared] = sharedLimits(question.pod);
  if (shared !== undefined)
    return { reason: 'Infeasible', message: `Containers can't share the pod's limit of ${shared}` };
  const shortage = findResourceShortage('cpu', question) ?? findResourceShortage('memory', question);
  return shortage && { reason: shortage.isTooLarge ? 'Infeasible' : 'Deferred', message: shortage.rejection.message };
}
