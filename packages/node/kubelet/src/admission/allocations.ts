/**
 * Tracks the resources that the node has granted to each pod. They differ from the pod's spec while a resize is pending,
 * and only granted resources count against other pods.
 */
import {
  type FitCheck,
  type Pod,
  type PodSpec,
  findCondition,
  findResourceShortage,
  podResources,
  qosClassOf,
  quantityMillis,
} from '@flotilla/api';
import { resizable } from '../container/granted-resources.ts';
import { podIdentityOf } from '../pod/pod-identity.ts';
import { findContainerStatus } from '../pod/pod-spec.ts';

export interface Allocations {
  /** Returns the pod with a spec that requests what has been granted to it. */
  granted(pod: Pod): Pod;
  /** Records that the pod has what its spec requests, and forgets every pod that is not among `others`. */
  grant(pod: Pod, others: readonly Pod[]): void;
  /**
   * Returns the shortage that blocks a pod's resize, or undefined if it fits. The pending resizes of `others` that have
   * precedence get their share first, so the result does not depend on which pod asks first.
   */
  findResizeShortage(question: FitCheck): ReturnType<typeof findResourceShortage>;
}

const shortageOf = (question: FitCheck) =>
  findResourceShortage('cpu', question) ?? findResourceShortage('memory', question);

/** As in Kubernetes: by priority, then Guaranteed before Burstable, then by the time that the resize has waited. */
function precedence(a: Pod, b: Pod): number {
  const isGuaranteed = ({ spec }: Pod): number => Number(qosClassOf(spec) === 'Guaranteed');
  const since = (pod: Pod): string => findCondition(pod, 'PodResizePending')?.lastTransitionTime ?? '9999';
  return (
    (b.spec.priority ?? 0) - (a.spec.priority ?? 0) ||
    isGuaranteed(b) - isGuaranteed(a) ||
    since(a).localeCompare(since(b))
  );
}

/** Returns the pod's spec with the requests that an earlier kubelet process has granted, according to its status. */
function reportedSpec(pod: Pod): PodSpec {
  const { spec, status } = pod;
  const requests = status?.allocatedResources;
  if (requests) return { ...spec, overhead: {}, resources: { requests } };
  // Earlier releases report only the requests of each container.
  const containers = spec.containers.map((container) => {
    const own = findContainerStatus(pod, container.name)?.allocatedResources;
    return own ? { ...container, resources: { requests: own } } : container;
  });
  return status?.containerStatuses ? { ...spec, containers } : spec;
}

export function createAllocations(): Allocations {
  let specs = new Map<string, PodSpec>();

  const granted = (pod: Pod): Pod => ({ ...pod, spec: specs.get(podIdentityOf(pod).uid) ?? reportedSpec(pod) });

  const wantsMore = (pod: Pod): boolean => {
    const [wanted, held] = [podResources(pod.spec, 'requests'), podResources(granted(pod).spec, 'requests')];
    return resizable.some((name) => quantityMillis(wanted[name] ?? '0') > quantityMillis(held[name] ?? '0'));
  };

  return {
    granted,
    grant(pod, others) {
      const kept = new Set(others.map((one) => podIdentityOf(one).uid));
      specs = new Map([...specs].filter(([uid]) => kept.has(uid))).set(podIdentityOf(pod).uid, pod.spec);
    },
    findResizeShortage({ pod, others, allocatable }) {
      if (!wantsMore(pod)) return undefined;
      const holders = new Map([...others, pod].map((one) => [one, granted(one)]));
      const check = (one: Pod) =>
        shortageOf({ pod: one, allocatable, others: [...holders].flatMap(([key, held]) => (key === one ? [] : held)) });
      const earlier = others.filter((one) => precedence(one, pod) < 0 && wantsMore(one)).toSorted(precedence);
      for (const one of earlier) if (!check(one)) holders.set(one, one);
      return check(pod);
    },
  };
}
