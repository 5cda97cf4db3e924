/**
 * Contains accessors for a pod's spec: its containers and its grace period. Also expands `$(NAME)` references to
 * variables.
 */
import type { Container, ContainerStatus, Pod } from '@flotilla/api';
import { execBudget } from './size-budget.ts';

/** Returns all containers of a pod in start order: init, regular, and ephemeral containers. */
export function allContainers({ spec }: Pod): readonly Container[] {
  const { initContainers = [], containers, ephemeralContainers = [] } = spec;
  return [...initContainers, ...containers, ...ephemeralContainers];
}

export function findContainer(pod: Pod, name: string): Container | undefined {
  return allContainers(pod).find((container) => container.name === name);
}

export function findContainerStatus(pod: Pod, name: string): ContainerStatus | undefined {
  const { containerStatuses = [], initContainerStatuses = [], ephemeralContainerStatuses = [] } = pod.status ?? {};
  const all = [...containerStatuses, ...initContainerStatuses, ...ephemeralContainerStatuses];
  return all.find((status) => status.name === name);
}

/** Returns true if an init container is a sidecar. The result is meaningless for other kinds of container. */
export function isSidecar(container: Container): boolean {
  return container.restartPolicy === 'Always';
}

export function graceSecondsOf({ spec }: Pod): number {
  return Number(spec.terminationGracePeriodSeconds ?? defaultGraceSeconds);
}

export const defaultGraceSeconds = 30;

/** Matches `$$` and `$(NAME)`. */
const referencePattern = /\$(?:\$|\(([^)]*)\))/g;

/**
 * Returns the offset after the last `)` in a text. Only the part before it is searched for references, because each
 * later `$(` would make the pattern scan the whole rest of the text.
 */
const endOfReferences = (text: string): number => text.lastIndexOf(')') + 1;

/** Returns the names of the variables that {@link expandVariables} would look up. */
export function referencedVariables(text: string): string[] {
  return [...text.slice(0, endOfReferences(text)).matchAll(referencePattern)].flatMap(([, name]) => name ?? []);
}

/**
 * Expands `$(NAME)` in a command, argument or value. A reference to an undefined variable is left unchanged, and `$$`
 * escapes `$`.
 * @param spend is called with the length of each inserted value, and throws if the total gets too large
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

/** The sandbox annotation with the pod's grace period in seconds, for a kubelet that finds the pod already deleted. */
export const graceSecondsAnnotation = 'io.kubernetes.pod.terminationGracePeriod';
