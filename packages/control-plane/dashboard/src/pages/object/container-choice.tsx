/** A hook that provides a drop-down for choosing one of a pod's containers. */
import type { Pod } from '@flotilla/api';
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';

/** Returns the init container that holds the pod up, or else the container that kubectl would choose. */
function chooseContainer({ metadata, spec, status }: Pod): string {
  const blocking = status?.initContainerStatuses?.find(
    ({ state, ready }) => !ready && state?.terminated?.exitCode !== 0,
  );
  const annotated = metadata.annotations?.['kubectl.kubernetes.io/default-container'];
  const usual = spec.containers.find(({ name }) => name === annotated) ?? spec.containers[0];
  return (status?.phase === 'Running' ? usual : (blocking ?? usual))?.name ?? '';
}

export function useContainerChoice(pod: Pod): { readonly container: string; readonly choice: VNode } {
  const { spec } = pod;
  const names = [...spec.containers, ...(spec.initContainers ?? []), ...(spec.ephemeralContainers ?? [])].map(
    ({ name }) => name,
  );
  const [container, choose] = useState(() => chooseContainer(pod));
  const choice = (
    <select aria-label="Container" value={container} onChange={(event) => choose(event.currentTarget.value)}>
      {names.map((name) => (
        <option key={name}>{name}</option>
      ))}
    </select>
  );
  return { container, choice };
}
