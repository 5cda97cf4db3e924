/** The little that is kept of a pod, so that one process can hold 150,000. */
import type { Container, Pod } from '@flotilla/api';
import { withoutManagedFields } from '@flotilla/api-client';
import { nextStage } from './pod-stages.ts';

const demandsMax = 1_000;
const demands = new Map<string, Pod>();

const containerDemandOf = ({ resources, ports, restartPolicy }: Container) => ({ resources, ports, restartPolicy });

/** A pod with only the fields that admission reads. Equal pods share one, so its quantities are parsed once. */
export function reduceToAdmissionFields({ spec }: Pod): Pod {
  const text = JSON.stringify({
    containers: spec.containers.map(containerDemandOf),
    initContainers: spec.initContainers?.map(containerDemandOf),
    resources: spec.resources,
    overhead: spec.overhead,
  });
  if (demands.size > demandsMax) demands.clear();
  const demand = demands.get(text) ?? (JSON.parse(`{"metadata":{},"spec":${text}}`) as Pod);
  demands.set(text, demand);
  return demand;
}

const settled = [{ type: 'Ready', status: 'True' }];

/** A pod with a stage ahead stays whole, because it is written back. Any other only holds resources until its next event. */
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
