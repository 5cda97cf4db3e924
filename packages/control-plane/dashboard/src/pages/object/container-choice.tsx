/** A hook that provides a drop-down for choosing one of a pod's containers. */
import type { Pod } from '@flotilla/api';
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';

export function useContainerChoice({ spec }: Pod): { readonly container: string; readonly choice: VNode } {
  const names = [...spec.containers, ...(spec.initContainers ?? []), ...(spec.ephemeralContainers ?? [])].map(
    ({ name }) => name,
  );
  const [container, choose] = useState(names[0] ?? '');
  const choice = (
    <select aria-label="Container" value={container} onChange={(event) => choose(event.currentTarget.value)}>
      {names.map((name) => (
        <option key={name}>{name}</option>
      ))}
    </select>
  );
  return { container, choice };
}
