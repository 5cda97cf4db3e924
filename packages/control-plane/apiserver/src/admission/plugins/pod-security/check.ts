/** Defines the type of a Pod Security Standards check, and the functions that checks use to format their messages. */
import type { Container, EphemeralContainer, ObjectMeta, PodSpec } from '@flotilla/api';

/** A pod or a pod template. */
export interface PodLike {
  readonly metadata: Pick<ObjectMeta, 'annotations'>;
  readonly spec: PodSpec;
}

export interface Violation {
  readonly reason: string;
  readonly detail: string;
}

export type Find = (pod: PodLike) => Violation | undefined;

export interface Check {
  readonly id: string;
  /**
   * The variants of the check, each with the Kubernetes minor version that introduced it. The newest variant that is
   * not newer than the policy's version is used.
   */
  readonly versions: readonly (readonly [minor: number, find: Find])[];
  /** The id of the weaker `baseline` check that this check replaces. */
  readonly replaces?: string;
}

export type AnyContainer = Container | EphemeralContainer;

export function allContainers({ initContainers = [], containers, ephemeralContainers = [] }: PodSpec): AnyContainer[] {
  return [...initContainers, ...containers, ...ephemeralContainers];
}

/** Returns the names of the pod's containers for which `isSo` returns true. */
export function namesWhere({ spec }: PodLike, isSo: (container: AnyContainer) => boolean): readonly string[] {
  return allContainers(spec)
    .filter(isSo)
    .map(({ name }) => name);
}

/** Formats a noun and a list of names for a message: `container "a"`, or `containers "a", "b"`. */
export function formatNamedItems(word: string, names: readonly string[]): string {
  return `${word}${names.length === 1 ? '' : 's'} ${quotedList(names)}`;
}

export function quotedList(names: readonly string[]): string {
  return names.map((name) => JSON.stringify(name)).join(', ');
}

/** Returns the values sorted and without duplicates. */
export function sortedUnique(values: readonly string[]): readonly string[] {
  return [...new Set(values)].toSorted();
}

/**
 * Describes where a field was set, for example `pod and container "a"`. Returns undefined if neither the pod nor a
 * container set it.
 */
export function describeSetters(ofPod: boolean, containers: readonly string[]): string | undefined {
  const setters = [
    ...(ofPod ? ['pod'] : []),
    ...(containers.length > 0 ? [formatNamedItems('container', containers)] : []),
  ];
  return setters.length === 0 ? undefined : setters.join(' and ');
}

export function unlessWindows(find: Find): Find {
  return (pod) => (pod.spec.os?.name === 'windows' ? undefined : find(pod));
}
