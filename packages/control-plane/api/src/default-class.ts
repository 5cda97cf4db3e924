/** Determines which StorageClass or IngressClass is the cluster's default. */
import type { KubeObject } from './object.ts';

/** The annotations that mark a StorageClass as the default, if either is set to `true`. */
export const storageClassMarks: readonly string[] = [
  'storageclass.kubernetes.io/is-default-class',
  'storageclass.beta.kubernetes.io/is-default-class',
];

/**
 * Returns the name of the default class. If several classes are marked as default, the newest wins, so that the default
 * can be replaced without a period in which there is none.
 */
export function defaultClassAmong(classes: readonly KubeObject[], marks: readonly string[]): string | undefined {
  const isDefault = ({ metadata }: KubeObject): boolean =>
    marks.some((mark) => metadata.annotations?.[mark] === 'true');
  const [newest] = classes.filter(isDefault).toSorted(newestFirst);
  return newest?.metadata.name;
}

function newestFirst({ metadata: a }: KubeObject, { metadata: b }: KubeObject): number {
  const [created, other] = [a.creationTimestamp ?? '', b.creationTimestamp ?? ''];
  if (created !== other) return created < other ? 1 : -1;
  return a.name < b.name ? -1 : 1;
}
