/** One rule of the Pod Security Standards, and its messages. */
import type { Container, EphemeralContainer, ObjectMeta, PodSpec } from '@flotilla/api';

/** A pod, or the template of one. */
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
  /** The rule's forms, each with its first minor version of Kubernetes. The last one that is not newer than the policy counts. */
  readonly versions: readonly (readonly [minor: number, find: Find])[];
  /** The weaker rule of the level below, which this rule replaces. */
  readonly replaces?: string;
}

export type AnyContainer = Container | EphemeralContainer;

export function allContainers({ initContainers = [], containers, ephemeralContainers = [] }: PodSpec): AnyContainer[] {
  return [...initContainers, ...containers, ...ephemeralContainers];
}

/** The names of the containers for which `isSo` returns true. */
export function namesWhere({ spec }: PodLike, isSo: (container: AnyContainer) => boolean): readonly string[] {
  return allContainers(spec)
    .filter(isSo)
    .map(({ name }) => name);
}

/** `container "a"`, or `containers "a", "b"`. */
export function formatNamedItems(word: string, names: readonly string[]): string {
  return `${word}${names.length === 1 ? '' : 's'} ${quotedList(names)}`;
}

export function quotedList(names: readonly string[]): string {
  return names.map((name) => JSON.stringify(name)).join(', ');
}

/** Each value once, in order. */
export function sortedUnique(values: readonly string[]): readonly string[] {
  return [...new Set(values)].toSorted();
}

/** The places where a field was set: `pod and container "a"`; undefined when it was not set. */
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
