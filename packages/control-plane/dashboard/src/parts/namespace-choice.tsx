/** The namespace selector. A user who is not allowed to list namespaces gets a text field instead of a drop-down. */
import type { VNode } from 'preact';
import { useObjects } from '../server/use-objects.ts';

interface Props {
  readonly namespace: string | undefined;
  /**
   * Called when the user selects a namespace.
   * @param namespace the selected namespace, or an empty string for all namespaces
   */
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
