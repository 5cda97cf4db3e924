/** The order in which the kernel ends processes when the machine has no memory left: `oom_score_adj` by a pod's class of service, as Kubernetes sets it. */
import { qosClassOf, quantityUnits, type Container, type Pod } from '@flotilla/api';

const guaranteed = -997;
const bestEffort = 1000;

/** A burstable container lies between the other two classes: the more of the machine's memory it requests, the safer it is. */
export function oomScoreOf({ spec }: Pod, container: Container, machineMemoryBytes: number): number {
  const qos = qosClassOf(spec);
  if (qos === 'Guaranteed' || spec.priorityClassName === 'system-node-critical') return guaranteed;
  if (qos === 'BestEffort') return bestEffort;
  // A sidecar must not be killed before the containers that it serves.
  const isSidecar = spec.initContainers?.some(
    ({ name, restartPolicy }) => name === container.name && restartPolicy === 'Always',
  );
  const leastBytes = isSidecar === true ? Math.min(...spec.containers.map(requestedBytes)) : 0;
  const share = Math.floor((1000 * Math.max(leastBytes, requestedBytes(container))) / machineMemoryBytes);
  return Math.min(bestEffort - 1, Math.max(1000 + guaranteed, 1000 - share));
}

function requestedBytes({ resources }: Container): number {
  return quantityUnits(resources?.requests?.['memory'] ?? '0');
}
