/** The namespace selector. A user who is not allowed to list namespaces gets a text field instead of a drop-down. */
import type { VNode } from 'preact';
import { useEffect } from 'preact/hooks';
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
  const { value: all, isForbidden } = useObjects('Namespace');
  // Such a user can rarely read all namespaces, so begin where kubectl would.
  useEffect(() => {
    if (isForbidden && namespace === '') onChoice('default');
  }, [isForbidden]);
  if (isForbidden) {
    return (
      <input
        aria-label="Namespace"
        placeholder="Namespace"
        key={namespace}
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
