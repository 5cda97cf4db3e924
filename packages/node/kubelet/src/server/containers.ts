/** Finds the containers that a request to the kubelet refers to, by namespace, pod name and container name. */
import type { Container, RuntimeService } from '@flotilla/cri';
import { containerNameLabel, podNameLabel, podNamespaceLabel } from '../pod/pod-identity.ts';

export interface PodTarget {
  readonly namespace: string;
  readonly pod: string;
}

export interface ContainerTarget extends PodTarget {
  readonly container: string;
}

/** Returns all started instances of the named container that the runtime still has, newest first. */
export async function startedContainers(
  runtime: RuntimeService,
  { namespace, pod, container }: ContainerTarget,
): Promise<readonly Container[]> {
  const filter = { label_selector: { [podNamespaceLabel]: namespace, [podNameLabel]: pod } };
  const { containers } = await runtime.listContainers({ filter });
  return containers
    .filter(({ labels, state }) => labels[containerNameLabel] === container && state !== 'CONTAINER_CREATED')
    .sort((a, b) => Number(b.created_at - a.created_at));
}
