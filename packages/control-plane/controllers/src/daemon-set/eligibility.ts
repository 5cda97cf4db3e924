/** Which nodes a DaemonSet's pods belong on, and what such a pod is like. */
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

/** Daemons serve the node itself, so they tolerate taints that evict other pods. */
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

/** The pod for one node. The scheduler binds it, but its affinity allows only that node. */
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
  /** Whether a pod should be created on the node. */
  readonly shouldRun: boolean;
  /** Whether an existing pod may stay on the node. */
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

/** The node that a pod is on, or is meant for. */
export function targetNodeNameOf({ spec }: Pod): string | undefined {
  if (spec.nodeName !== undefined && spec.nodeName !== '') return spec.nodeName;
  const [only] = namedNodes(spec) ?? [];
  return only;
}
