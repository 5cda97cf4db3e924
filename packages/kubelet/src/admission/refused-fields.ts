/**
 * The fields that make a node refuse to start a pod: the pod would lack what it needs, or run without a bound that it
 * asks for. The pod waits and says why. It does not fail, because its controller would make the next one at once, and
 * so on without end.
 */
import { type Container, type Pod, podResources } from '@flotilla/api';
import type { Waiting } from '../status/container-statuses.ts';
import { askedFields } from './unsupported-fields.ts';
import { sharedLimits } from '../pod/pod-limits.ts';

/** Why a container is not started. @param refuses the fields with their structs, e.g. `PodSpec.hostUsers` */
export function fieldRefusalOf(
  pod: Pod,
  container: Container,
  refuses: readonly string[],
): Required<Waiting> | undefined {
  // An ephemeral container can't be removed, so its fields must not stop the others.
  const visitors = pod.spec.ephemeralContainers?.map((one) => (one.name === container.name ? one : { name: one.name }));
  const fields = [
    ...askedFields({ ...pod, spec: { ...pod.spec, ephemeralContainers: visitors ?? [] } }, refuses),
    ...Object.keys(podResources(pod.spec, 'limits')).filter((name) => name.startsWith('hugepages-')),
    ...sharedLimits(pod).map(
      (name) => `spec.resources.limits.${name} (containers can't share a limit: give each its own part of it)`,
    ),
  ];
  if (fields.length === 0) return undefined;
  return { reason: 'FieldsRefused', message: `This node can't do what these fields ask for: ${fields.join(', ')}` };
}
