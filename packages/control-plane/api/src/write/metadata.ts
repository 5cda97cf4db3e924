/** The rules of metadata that all writes share: what the server sets, and what nobody may change. */
import { type Randomness, isRecord } from '@flotilla/base';
import type { KubeObject, NamedMeta, ObjectMeta } from '../object.ts';
import { collectErrors, invalidField } from '../field-error.ts';
import { inOrder, withMetadata } from '../object-rules.ts';
import type { Part } from '../resource.ts';
import { badRequest, conflict, invalidObject } from '../status.ts';
import { findRepeatedIndexes } from '../validation/checks.ts';
import { validateLabels } from '../validation/metadata.ts';
import { type Target, groupResourceOf } from './target.ts';

/** A random UUID (version 4, RFC 9562). */
export function newUid(randomness: Randomness): string {
  const bytes = Buffer.from(randomness.bytes(16));
  bytes.writeUInt8((bytes.readUInt8(6) & 0x0f) | 0x40, 6);
  bytes.writeUInt8((bytes.readUInt8(8) & 0x3f) | 0x80, 8);
  return bytes.toString('hex').replace(/^(.{8})(.{4})(.{4})(.{4})(.{12})$/u, '$1-$2-$3-$4-$5');
}

/** The metadata of a new object: nothing that only servers and controllers set. */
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
  // Kubernetes ignores a version that is not a number.
  if (/^0*[1-9]\d*$/u.test(resourceVersion ?? '')) {
    throw badRequest('resourceVersion should not be set on objects to be created');
  }
  return kind.namespaced ? Object.assign(rest, { namespace }) : rest;
}

/** The metadata of an object that replaces `old`: what identifies it stays. Validation rejects a change of its uid, or of how it is being deleted. */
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

/** Drops owner references that repeat an earlier one exactly, and warns the writer. */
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

/** More labels than this are validated at once: merging them and recording their managers costs many times as much. */
const manyLabels = 1000;
const templatePaths = [['template'], ['spec', 'template'], ['spec', 'jobTemplate', 'spec', 'template']];

/** Checks the labels of an object and of its pod template. @param value an object or a merge patch. @throws ApiError Invalid. */
export function checkManyLabels(value: unknown, { kind, name }: Target): void {
  const at = (path: readonly string[]): unknown =>
    path.reduce((inner, key) => (isRecord(inner) ? inner[key] : undefined), value);
  for (const path of [[], ...(kind.codec.isCompiled ? templatePaths : [])]) {
    const labels = at([...path, 'metadata', 'labels']);
    if (!isRecord(labels) || Object.keys(labels).length <= manyLabels) continue;
    // In a patch, null removes a label, and `$patch` is a directive.
    const keys = Object.keys(labels).filter((key) => typeof labels[key] === 'string' && !key.startsWith('$'));
    const field = `${path.join('.') || 'metadata'}.labels`;
    const errors = collectErrors(keys, (key) => validateLabels({ [key]: String(labels[key]) }, field));
    if (errors.length > 0) throw invalidObject(kind, name || (at(['metadata', 'name']) as string), errors);
  }
}

/** The body's namespace and name must match the URL, or be omitted. @throws ApiError BadRequest. */
export function matchToRequestUrl<T extends KubeObject>(object: T, { kind, namespace, name }: Target): T {
  // A body may leave out what a stored object always has.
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

/** @throws ApiError Conflict if the uid or resourceVersion does not match. */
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

/** The resourceVersion of a written object must be the current one. @throws ApiError Conflict, Invalid. */
export function checkVersion(sent: KubeObject, stored: KubeObject, target: Target, part: Part): void {
  const { resourceVersion = '' } = sent.metadata;
  if (resourceVersion === stored.metadata.resourceVersion) return;
  if (resourceVersion !== '' && resourceVersion !== '0') throw conflict(groupResourceOf(target), target.name);
  if (!(part.allowUnconditionalUpdate ?? target.kind.resource.strategy.allowUnconditionalUpdate)) {
    const { group, resource } = groupResourceOf(target);
    const error = invalidField('metadata.resourceVersion', 0, 'must be specified for an update');
    // Kubernetes names the resource here, not the kind.
    throw invalidObject({ group, kind: resource }, target.name, [error]);
  }
}
