/**
 * Implements the kubelet's pod admission, the last check before a pod runs. It is needed because the scheduler may have
 * used stale data, and because a pod can bypass the scheduler by setting `nodeName`. A rejected pod fails, and its
 * controller replaces it.
 */
import {
  type FitCheck,
  type Node,
  type Pod,
  type ResourceList,
  fitRejection,
  isFinished,
  nodes,
  podResources,
  requiredNodeMatcher,
  tolerates,
} from '@flotilla/api';
import { type ApiClient, unlessNotFound } from '@flotilla/api-client';
import { nodeOperatingSystem } from '@flotilla/linux';
import type { Capacity } from '../node/allocatable.ts';
import type { NodeDescription } from '../node/node-description.ts';
import { podIdentityOf } from '../pod/pod-identity.ts';
import { isStatic } from '../pod/pod-source.ts';
import { sharedLimits } from '../pod/pod-limits.ts';
import { findForbiddenSysctl } from '../container/config/sysctls.ts';
import { type Allocations, createAllocations } from './allocations.ts';
import type { PodFailure } from '../pod/pod-events.ts';

export interface PodAdmission {
  /**
   * Admits a pod and reserves its resources, or returns the reason why the pod is rejected. Errors of the API client
   * are thrown.
   */
  admit(pod: Pod, signal: AbortSignal): Promise<PodFailure | undefined>;
  /**
   * Reserves the resources of a running pod's resize. If they don't fit on the node, it returns the reason: `Infeasible` if the resize
   * can never fit, or `Deferred` if it does not fit now.
   */
  admitResize(pod: Pod): PodFailure | undefined;
}

export interface PodAdmissionOptions {
  readonly client: ApiClient;
  readonly node: NodeDescription;
  readonly allowedUnsafeSysctls: readonly string[];
  /** The resources for which the runtime can enforce a limit that a pod's containers share. Default: none. */
  readonly podLimits?: readonly string[] | undefined;
  currentNode(): Node | undefined;
  /** Returns all pods that are bound to the node. */
  pods(): readonly Pod[];
  isShuttingDown(): boolean;
  /** Returns the rejection if node pressure prevents the pod from being admitted, and otherwise undefined. */
  pressureRejectionOf(pod: Pod): PodFailure | undefined;
}

export function createPodAdmission(options: PodAdmissionOptions): PodAdmission {
  const { client } = options;
  const { nodeName, labels, allocatable } = options.node;
  /**
   * The UIDs of the admitted pods. A pod's resources are reserved from admission on, even before its status has a start
   * time.
   */
  let admitted: ReadonlySet<string> = new Set();
  const allocations = createAllocations();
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
        fitRejectionOf({ pod, others: others.map(allocations.granted), allocatable: available });
      if (!rejection) allocations.grant(allocations.granted(pod), options.pods());
      const holders = rejection || isStatic(pod) ? others : [...others, pod];
      admitted = new Set(holders.map((one) => podIdentityOf(one).uid));
      return rejection;
    },
    admitResize(pod) {
      const rejection = resizeRejectionOf({ pod, others: othersOf(pod), allocatable }, { ...options, allocations });
      if (!rejection) allocations.grant(pod, options.pods());
      return rejection;
    },
  };
}

interface NodeSources {
  readonly client: ApiClient;
  readonly nodeName: string;
  /** The labels that the kubelet sets on its Node. */
  readonly labels: Readonly<Record<string, string>>;
  /** The kubelet's cached copy of its Node, if it has one. */
  readonly known: Node | undefined;
  readonly signal: AbortSignal;
}

/**
 * Returns true if the pod has already been admitted, as shown by its start time. This keeps a restarted kubelet from
 * rejecting running pods.
 */
function wasAdmitted({ status }: Pod): boolean {
  return status?.startTime !== undefined;
}

/**
 * Checks the pod against the node's OS, labels and taints, and returns the rejection if it does not match. The
 * scheduler may have seen a new label before the kubelet has, so a rejection is confirmed against a fresh read of the
 * Node. Static pods skip that read, because they must not depend on the API server.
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
  return await unlessNotFound(client.resource(nodes).get({ name }, { signal }));
}

/**
 * Returns the allocatable resources to check a pod against. Other components write extended resources to the Node, so
 * the Node is fetched if the pod requests a resource that the kubelet does not measure itself.
 */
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

function resizeRejectionOf(
  question: FitCheck,
  { podLimits = [], allocations }: PodAdmissionOptions & { readonly allocations: Allocations },
): PodFailure | undefined {
  const shared = sharedLimits(question.pod).find((name) => !podLimits.includes(name));
  if (shared !== undefined)
    return {
      reason: 'Infeasible',
      message: `Containers can't share a pod-level ${shared} limit on a node without cgroups`,
    };
  const shortage = allocations.findResizeShortage(question);
  return shortage && { reason: shortage.isTooLarge ? 'Infeasible' : 'Deferred', message: shortage.rejection.message };
}
