/** Defines the labels, annotations and naming rules for the objects that belong to a StackService. */
import { createHash } from 'node:crypto';
import { type Annotation, type Label, networkLabelPrefix } from '@flotilla/api';

/** The label on pods and workloads that holds the revision, a hash of the settings that the replicas run with. */
export const revisionLabel = 'compose.flotilla.dev/revision' satisfies Label<{
  on: 'any';
  value: 'text';
  writer: 'tenant';
  isPublic: false;
}>;

/**
 * The label that identifies which replica (slot) an object belongs to. It is set on workloads that run a single
 * replica, and on their pods and PersistentVolumeClaims.
 */
export const slotLabel = 'compose.flotilla.dev/slot' satisfies Label<{
  on: 'any';
  value: 'text';
  writer: 'tenant';
  isPublic: false;
}>;

/** The label that marks the PersistentVolumeClaim of an anonymous volume. Its value is `true`. */
export const anonymousVolumeLabel = 'compose.flotilla.dev/anonymous' satisfies Label<{
  on: 'PersistentVolumeClaim';
  value: 'boolean';
  writer: 'tenant';
  isPublic: false;
}>;

/** The annotation on an anonymous volume's PersistentVolumeClaim that holds the path at which the replica mounts it. */
export const targetAnnotation = 'compose.flotilla.dev/target' satisfies Annotation<{
  on: 'PersistentVolumeClaim';
  value: 'text';
  writer: 'tenant';
  isPublic: false;
}>;

/**
 * The annotation, with the value `true`, that marks a PersistentVolumeClaim that was created for a project but is not
 * the project's to delete. `down -v` keeps such a claim even when it runs without the Compose file.
 */
export const borrowedAnnotation = 'compose.flotilla.dev/borrowed' satisfies Annotation<{
  on: 'PersistentVolumeClaim';
  value: 'boolean';
  writer: 'tenant';
  isPublic: false;
}>;

/**
 * The annotation on the PersistentVolumeClaim of a volume that other projects may share. Its value is the volume's
 * Docker name.
 */
export const volumeNameAnnotation = 'compose.flotilla.dev/volume-name' satisfies Annotation<{
  on: 'PersistentVolumeClaim';
  value: 'text';
  writer: 'tenant';
  isPublic: false;
}>;

/** Returns the key of the label that marks pods as attached to the given Docker network. */
export function networkLabel(network: string): string {
  return networkLabelPrefix + network;
}

/**
 * The maximum length of a StackService's name. It leaves room for the suffixes of Job and Service names within the 63
 * characters of a DNS label.
 */
export const nameMaxLength = 40;

/**
 * Converts a Docker name to a name that is valid for every kind of Kubernetes object. If the name has to be changed, a
 * hash of the original is appended, so that `a_b` and `a.b` remain distinct.
 */
export function toObjectName(name: string): string {
  if (name.length <= nameMaxLength && /^[a-z]([-a-z0-9]*[a-z0-9])?$/.test(name)) return name;
  const plain = name.toLowerCase().replaceAll(/[^a-z0-9]+/g, '-');
  const stem = (/^[a-z]/.test(plain) ? plain : `x${plain}`).slice(0, nameMaxLength - 6).replace(/-$/, '');
  return `${stem}-${shortHash(name, 5)}`;
}

export function shortHash(text: string, length: number): string {
  return createHash('sha256').update(text).digest('hex').slice(0, length);
}
