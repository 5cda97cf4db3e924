/** Reads a pod's spec: its containers, its grace period, and `$(NAME)` references. */
import type { Container, Pod } from '@flotilla/api';
import { execBudget } from './size-budget.ts';

/** All containers in start order: init, regular, ephemeral. */
export function allContainers({ spec }: Pod): readonly Container[] {
  const { initContainers = [], containers, ephemeralContainers = [] } = spec;
  return [...initContainers, ...containers, ...ephemeralContainers];
}

export function findContainer(pod: Pod, name: string): Container | undefined {
  return allContainers(pod).find((container) => container.name === name);
}

/** Applies to init containers only. */
export function isSidecar(container: Container): boolean {
  return container.restartPolicy === 'Always';
}

export function graceSecondsOf({ spec }: Pod): number {
  return spec.terminationGracePeriodSeconds ?? defaultGraceSeconds;
}

export const defaultGraceSeconds = 30;

/** Matches `$$` and `$(NAME)`. */
const referencePattern = /\$(?:\$|\(([^)]*)\))/g;

/** After the last `)`, each `$(` would make the pattern search the whole rest. */
const endOfReferences = (text: string): number => text.lastIndexOf(')') + 1;

/** Returns the names of the variables that {@link expandVariables} would look up. */
export function referencedVariables(text: string): string[] {
  return [...text.slice(0, endOfReferences(text)).matchAll(referencePattern)].flatMap(([, name]) => name ?? []);
}

/**
 * Expands `$(NAME)` in a command, argument or value. An undefined variable is left as is, and `$$` escapes `$`.
 * @param spend is charged for the values that are inserted
 */
export function expandVariables(
  text: string,
  variables: ReadonlyMap<string, string>,
  spend = execBudget('values'),
): string {
  const end = endOfReferences(text);
  const expanded = text.slice(0, end).replaceAll(referencePattern, (whole, name: string | undefined) => {
    if (name === undefined) return '$';
    spend(variables.get(name)?.length ?? 0);
    return variables.get(name) ?? whole;
  });
  return expanded + text.slice(end).replaceAll('$$', '$');
}
