/** Reduces cached pods to the few fields that simulated nodes need, so that one process can cache 150,000 pods. */
import type { Container, Pod } from '@flotilla/api';
import { withoutManagedFields } from '@flotilla/api-client';
import { memoizeRecent } from '@flotilla/base';
import { nextStage } from './pod-stages.ts';

const demandsMax = 1_000;
const parseDemand = memoizeRecent(demandsMax, (spec: string) => JSON.parse(`{"metadata":{},"spec":${spec}}`) as Pod);

const containerDemandOf = ({ resources, ports, restartPolicy }: Container) => ({ resources, ports, restartPolicy });

/**
 * Returns a pod with only the fields that admission reads. Pods with equal fields share one result object, so that its
 * quantities are parsed only once.
 */
export function reduceToAdmissionFields({ spec }: Pod): Pod {
  const text = JSON.stringify({
    containers: spec.containers.map(containerDemandOf),
    initContainers: spec.initContainers?.map(containerDemandOf),
    resources: spec.resources,
    overhead: spec.overhead,
  });
  return parseDemand(text);
}

const settled = [{ type: 'Ready', status: 'True' }];

/**
 * Returns the form in which a pod is cached. A pod with a pending status change is kept whole, because it will be
 * written back. For any other pod, only its identity, phase and resource requests are kept.
 */
export function toCachedPod(pod: Pod): Pod {
  if (nextStage(pod)) return withoutManagedFields(pod);
  const { apiVersion, kind, metadata, spec, status } = pod;
  const { name, namespace, uid, resourceVersion } = metadata;
  return {
    apiVersion,
    kind,
    metadata: { name, namespace, uid, resourceVersion },
    spec: { ...reduceToAdmissionFields(pod).spec, nodeName: spec.nodeName },
    status: { phase: status?.phase, startTime: status?.startTime, conditions: settled },
  };
}
