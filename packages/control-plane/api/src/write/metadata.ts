/**
 * The metadata rules that apply to all writes: which fields the server sets, and which fields clients may not change.
 */
import { type Randomness, isRecord } from '@flotilla/base';
import type { KubeObject, NamedMeta, ObjectMeta } from '../object.ts';
import { collectErrors, invalidField } from '../field-error.ts';
import { inOrder, withMetadata } from '../object-rules.ts';
import type { Part } from '../resource.ts';
import { badRequest, conflict, invalidObject } from '../status.ts';
import { findRepeatedIndexes } from '../validation/checks.ts';
import { validateLabels } from '../validation/metadata.ts';
import { type Target, groupResourceOf } from './target.ts';

/** Returns a random version 4 UUID (RFC 9562). */
export function newUid(randomness: Randomness): string {
  const bytes = Buffer.from(randomness.bytes(16));
  bytes.writeUInt8((bytes.readUInt8(6) & 0x0f) | 0x40, 6);
  bytes.writeUInt8((bytes.readUInt8(8) & 0x3f) | 0x80, 8);
  return bytes.toString('hex').replace(/^(.{8})(.{4})(.{4})(.{4})(.{12})$/u, '$1-$2-$3-$4-$5');
}

/**
 * Returns the metadata for a new object: the fields that only the server may set are removed, and the namespace is
 * taken from the request.
 */
export function newMetadata(metadata: NamedMeta, { kind, namespace }: Target): NamedMeta {
  const {
    resourceVersion,
    uid: _uid,
    creationTimestamp: _creationTimestamp,
    deletionTimestamp: _deletionTimestamp,
    deletionGracePeriodSeconds: _deletionGracePeriodSeconds,
    selfLink: _selfLink,
    managedFields: _managedFields,
    namespace: _namespace,
    ...rest
  } = metadata;
  // `checkNewObject` rejects a revision later. Any other resourceVersion is ignored, as in Kubernetes.
  if (isRevision(resourceVersion)) Object.assign(rest, { resourceVersion });
  return kind.namespaced ? Object.assign(rest, { namespace }) : rest;
}

function isRevision(resourceVersion = ''): boolean {
  return /^0*[1-9]\d*$/u.test(resourceVersion);
}

/**
 * The last check before a new object is stored. As in Kubernetes, it follows validation and admission.
 * @throws ApiError BadRequest if the object has a resourceVersion.
 */
export function checkNewObject({ metadata }: KubeObject): void {
  if (isRevision(metadata.resourceVersion))
    throw badRequest('resourceVersion should not be set on objects to be created');
}

/**
 * Returns the metadata for an update of `old`, keeping the server-set fields such as `creationTimestamp`. A changed UID
 * or deletion grace period is passed through so that validation can reject it.
 */
export function keptMetadata(
  metadata: NamedMeta,
  old: NamedMeta,
  managedFields: NamedMeta['managedFields'],
): NamedMeta {
  const { selfLink: _selfLink, ...rest } = metadata;
  const { creationTimestamp, deletionTimestamp = rest.deletionTimestamp, resourceVersion } = old;
  const { uid = old.uid, deletionGracePeriodSeconds = old.deletionGracePeriodSeconds } = rest;
  const kept = {
    uid,
    creationTimestamp,
    resourceVersion,
    deletionTimestamp,
    deletionGracePeriodSeconds,
    managedFields,
  };
  return Object.assign(rest, kept);
}

/** Removes exact duplicates from the owner references, and warns the client if there were any. */
export function withDistinctOwners(object: KubeObject, writer: { warn(text: string): void }): KubeObject {
  const { ownerReferences: owners = [] } = object.metadata;
  if (owners.length < 2) return object;
  const again = findRepeatedIndexes(owners, (owner) => JSON.stringify(inOrder(owner)));
  if (again.size === 0) return object;
  const uids = owners.filter((_, index) => again.has(index)).map(({ uid }) => uid);
  writer.warn(
    `.metadata.ownerReferences contains duplicate entries; API server dedups owner references in 1.20+, and may reject such requests as early as 1.24; please fix your requests; duplicate UID(s) observed: ${uids.join(', ')}`,
  );
  return withMetadata(object, { ownerReferences: owners.filter((_, index) => !again.has(index)) });
}

/**
 * Above this number of labels, the labels are validated early, because merging them and recording their field managers
 * costs many times more than validating them.
 */
const manyLabels = 1000;
const templatePaths = [['template'], ['spec', 'template'], ['spec', 'jobTemplate', 'spec', 'template']];

/**
 * Validates the labels of an object and of its pod template early, if there are more than `manyLabels`.
 * @param value an object or a merge patch.
 * @throws ApiError Invalid if a label is invalid.
 */
export function checkManyLabels(value: unknown, { kind, name }: Target): void {
  const at = (path: readonly string[]): unknown =>
    path.reduce((inner, key) => (isRecord(inner) ? inner[key] : undefined), value);
  for (const path of [[], ...(kind.codec.isCompiled ? templatePaths : [])]) {
    const labels = at([...path, 'metadata', 'labels']);
    if (!isRecord(labels) || Object.keys(labels).length <= manyLabels) continue;
    // Null values and keys that start with `$` are skipped, because in a patch null removes a label and `$patch` is a
    // directive.
    const keys = Object.keys(labels).filter((key) => typeof labels[key] === 'string' && !key.startsWith('$'));
    const field = `${path.join('.') || 'metadata'}.labels`;
    const errors = collectErrors(keys, (key) => validateLabels({ [key]: String(labels[key]) }, field));
    if (errors.length > 0) throw invalidObject(kind, name || (at(['metadata', 'name']) as string), errors);
  }
}

/**
 * Returns the object with the namespace and name from the request URL filled in.
 * @throws ApiError BadRequest if the body has a different namespace or name.
 */
export function matchToRequestUrl<T extends KubeObject>(object: T, { kind, namespace, name }: Target): T {
  // The metadata is read as a plain ObjectMeta because a request body, unlike a stored object, may omit the name.
  const given: ObjectMeta = object.metadata;
  const { name: givenName = '' } = given;
  if (kind.namespaced && given.namespace !== undefined && given.namespace !== '' && given.namespace !== namespace) {
    throw badRequest(`the namespace of the provided object does not match the namespace sent on the request`);
  }
  if (name !== '' && givenName !== '' && givenName !== name) {
    throw badRequest(`the name of the object (${givenName}) does not match the name on the URL (${name})`);
  }
  if (givenName !== '' && given.namespace === (kind.namespaced ? namespace : undefined)) return object;
  const { namespace: _, ...rest } = given;
  const metadata = { ...rest, name: name === '' ? givenName : name, ...(kind.namespaced && { namespace }) };
  return { ...object, metadata };
}

export interface ObjectPreconditions {
  readonly uid?: string | undefined;
  readonly resourceVersion?: string | undefined;
}

/**
 * Checks the UID and resourceVersion preconditions of a request against the stored object.
 * @throws ApiError Conflict if either does not match.
 */
export function checkPreconditions(preconditions: ObjectPreconditions, { metadata }: KubeObject, target: Target): void {
  const { uid, resourceVersion } = preconditions;
  const refuse = (detail: string): never => {
    throw conflict(groupResourceOf(target), target.name, detail);
  };
  if (uid !== undefined && uid !== '' && uid !== metadata.uid) {
    refuse(`Precondition failed: UID in precondition: ${uid}, UID in object meta: ${metadata.uid}`);
  }
  if (resourceVersion !== undefined && resourceVersion !== '' && resourceVersion !== metadata.resourceVersion) {
    refuse(
      `Precondition failed: ResourceVersion in precondition: ${resourceVersion}, ResourceVersion in object meta: ${metadata.resourceVersion}`,
    );
  }
}

/**
 * Checks that the resourceVersion of an update matches that of the stored object.
 * @throws ApiError Conflict if it differs, or Invalid if it is missing and the resource does not allow unconditional
 *   updates.
 */
export function checkVersion(sent: KubeObject, stored: KubeObject, target: Target, part: Part): void {
  const { resourceVersion = '' } = sent.metadata;
  if (resourceVersion === stored.metadata.resourceVersion) return;
  if (resourceVersion !== '' && resourceVersion !== '0') throw conflict(groupResourceOf(target), target.name);
  if (!(part.allowUnconditionalUpdate ?? target.kind.resource.strategy.allowUnconditionalUpdate)) {
    const { group, resource } = groupResourceOf(target);
    const error = invalidField('metadata.resourceVersion', 0, 'must be specified for an update');
    // The error names the resource instead of the kind, to match Kubernetes.
    throw invalidObject({ group, kind: resource }, target.name, [error]);
  }
}
