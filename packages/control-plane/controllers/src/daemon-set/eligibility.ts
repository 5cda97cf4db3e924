/** Decides on which nodes a DaemonSet's pods should run, and builds the pod for a node. */
import {
  type DaemonSet,
  type Node,
  type Pod,
  type Toleration,
  namedNodes,
  requiredNodeMatcher,
  tolerates,
} from '@flotilla/api';
import { podOfTemplate } from '../ownership/pod-writer.ts';
import { revisionLabel } from '../revisions/revision-history.ts';

export const templateGenerationAnnotation = 'deprecated.daemonset.template.generation';

const exists = (key: string, effect: string): Toleration => ({ key, operator: 'Exists', effect });

/**
 * The tolerations that are added to every DaemonSet pod. Such pods serve the node itself, so they tolerate the node
 * condition taints that repel or evict other pods.
 */
const daemonTolerations: readonly Toleration[] = [
  exists('node.kubernetes.io/not-ready', 'NoExecute'),
  exists('node.kubernetes.io/unreachable', 'NoExecute'),
  exists('node.kubernetes.io/disk-pressure', 'NoSchedule'),
  exists('node.kubernetes.io/memory-pressure', 'NoSchedule'),
  exists('node.kubernetes.io/pid-pressure', 'NoSchedule'),
  exists('node.kubernetes.io/unschedulable', 'NoSchedule'),
];

function tolerationsOf({ spec }: DaemonSet): readonly Toleration[] {
  const { tolerations = [], hostNetwork } = spec.template.spec;
  const added =
    hostNetwork === true
      ? [...daemonTolerations, exists('node.kubernetes.io/network-unavailable', 'NoSchedule')]
      : daemonTolerations;
  const isSame = (a: Toleration, b: Toleration): boolean =>
    a.key === b.key && a.effect === b.effect && (a.value ?? '') === (b.value ?? '') && a.operator === b.operator;
  return [...tolerations.filter((one) => !added.some((other) => isSame(one, other))), ...added];
}

/**
 * Builds a DaemonSet's pod for one node. The scheduler still binds the pod, but its node affinity allows only that
 * node.
 */
export function daemonPod(
  set: DaemonSet,
  { name, node, hash }: { readonly name: string; readonly node: string; readonly hash: string },
): Pod {
  const pod = podOfTemplate(set, set.spec.template, name);
  const { affinity } = pod.spec;
  const here = { nodeSelectorTerms: [{ matchFields: [{ key: 'metadata.name', operator: 'In', values: [node] }] }] };
  const nodeAffinity = { ...affinity?.nodeAffinity, requiredDuringSchedulingIgnoredDuringExecution: here };
  const generation = set.metadata.annotations?.[templateGenerationAnnotation];
  const labels = {
    ...pod.metadata.labels,
    [revisionLabel]: hash,
    ...(generation !== undefined && { 'pod-template-generation': generation }),
  };
  return {
    ...pod,
    metadata: { ...pod.metadata, labels },
    spec: { ...pod.spec, affinity: { ...affinity, nodeAffinity }, tolerations: tolerationsOf(set) },
  };
}

export interface Eligibility {
  /** True if the DaemonSet should create a pod on the node. */
  readonly shouldRun: boolean;
  /** True if an existing pod of the DaemonSet may stay on the node. */
  readonly mayStay: boolean;
}

export function compileNodeEligibility(set: DaemonSet): (node: Node) => Eligibility {
  const { spec } = set.spec.template;
  const matches = requiredNodeMatcher(spec);
  const tolerations = tolerationsOf(set);
  return (node) => {
    const isNamed = (spec.nodeName ?? '') === '' || spec.nodeName === node.metadata.name;
    if (!isNamed || matches?.(node) === false) return { shouldRun: false, mayStay: false };
    const repelling = (node.spec.taints ?? []).filter((taint) => !tolerates(tolerations, taint));
    return {
      shouldRun: !repelling.some(({ effect }) => effect === 'NoExecute' || effect === 'NoSchedule'),
      mayStay: !repelling.some(({ effect }) => effect === 'NoExecute'),
    };
  };
}

/**
 * Returns the name of the node that a DaemonSet pod is bound to or, if it is not bound yet, the node that its affinity
 * names.
 */
export function targetNodeNameOf({ spec }: Pod): string | undefined {
  if (spec.nodeName !== undefined && spec.nodeName !== '') return spec.nodeName;
  const [only] = namedNodes(spec) ?? [];
  return only;
}
