/** All containers of a pod, in the order of their start: init, regular and ephemeral containers. */
import type { Container, Pod } from '@flotilla/api';

export function containersOf({ spec }: Pod): readonly Container[] {
  const { initContainers = [], containers, ephemeralContainers = [] } = spec;
  return [...initContainers, ...containers, ...ephemeralContainers];
}

export function containerOf(pod: Pod, name: string): Container | undefined {
  return containersOf(pod).find((container) => container.name === name);
}
