/** The choice of a namespace. A user who may not list namespaces types the name. */
import type { VNode } from 'preact';
import { useObjects } from '../server/use-objects.ts';

interface Props {
  readonly namespace: string | undefined;
  /** @param namespace empty for all. */
  onChoice(namespace: string): void;
}

export function NamespaceChoice({ namespace = '', onChoice }: Props): VNode {
  const { value: all, problem } = useObjects('Namespace');
  if (problem && !all) {
    return (
      <input
        aria-label="Namespace"
        placeholder="Namespace"
        defaultValue={namespace}
        onChange={(event) => onChoice(event.currentTarget.value)}
      />
    );
  }
  const names = new Set(['', ...(all ?? []).map(({ metadata }) => metadata.name), namespace]);
  return (
    <select aria-label="Namespace" value={namespace} onChange={(event) => onChoice(event.currentTarget.value)}>
      {[...names].map((name) => (
        <option key={name} value={name}>
          {name || 'All namespaces'}
        </option>
      ))}
    </select>
  );
}
