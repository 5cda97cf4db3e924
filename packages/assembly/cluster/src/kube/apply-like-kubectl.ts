/**
 * Applies a user's manifest as `kubectl apply --server-side --force-conflicts` does. It writes under kubectl's field
 * manager, so a user can switch between the two commands, and either removes what the file has dropped.
 */
import { isDeepStrictEqual } from 'node:util';
import type { KubeObject } from '@flotilla/api';
import { type KubeConnection, type KubeResponse, bodyOrThrow } from '@flotilla/api-client/raw-connection';
import { type JsonObject, isRecord } from '@flotilla/base';
import { findKind, resourcePath } from './discovery.ts';
import type { Manifest } from './manifests.ts';
import { type ApplyOptions, serverSideApply } from './server-side-apply.ts';

export interface KubectlApplyOptions extends Omit<ApplyOptions, 'fieldManager'> {
  /** If true, an existing object is left as it is. */
  readonly onlyCreates?: boolean | undefined;
}

export type ApplyOutcome = 'created' | 'configured' | 'unchanged' | 'skipped';

const fieldManager = 'kubectl';
/** A controller may write the object between the read and the takeover. */
const maxTakeoverAttempts = 10;

/** @throws OperatingError with the server's message if a request is rejected */
export async function applyLikeKubectl(
  connection: KubeConnection,
  manifest: Manifest,
  options: KubectlApplyOptions,
): Promise<ApplyOutcome> {
  const { apiVersion, kind, name, namespace = options.namespace } = manifest;
  const path = resourcePath(findKind(options.resources, apiVersion, kind), { name, namespace });
  const apply = (object: JsonObject): Promise<unknown> =>
    serverSideApply(connection, { ...manifest, object }, { ...options, fieldManager });
  for (let attempt = 1; ; attempt++) {
    const found = await connection.send({ method: 'GET', path });
    if (found.status === 404) return await apply(manifest.object).then(() => 'created');
    const before = bodyOrThrow(found) as KubeObject;
    if (options.onlyCreates) return 'skipped';
    const takeover = await takeOverFields(connection, path, before);
    if (takeover.status === 409 && attempt < maxTakeoverAttempts) continue;
    const current = bodyOrThrow(takeover) as KubeObject;
    const after = (await apply(followVersion(manifest.object, { before, current }))) as KubeObject;
    return isDeepStrictEqual(appliedPart(before, manifest), appliedPart(after, manifest)) ? 'unchanged' : 'configured';
  }
}

/** Gives our field manager the fields of earlier applies that were not server-side. Returns the object's response. */
async function takeOverFields(connection: KubeConnection, path: string, live: KubeObject): Promise<KubeResponse> {
  const { managedFields: entries = [], resourceVersion } = live.metadata;
  const unchanged = { status: 200, body: live };
  if (entries.every(({ operation, subresource }) => operation === 'Apply' || subresource)) return unchanged;
  // Most applies end above, and need not load the package of the API.
  const managedFields = (await import('./earlier-applies.ts')).takeOverEarlierApplies(live, fieldManager);
  if (!managedFields) return unchanged;
  const body = { type: 'application/merge-patch+json', value: { metadata: { managedFields, resourceVersion } } };
  return await connection.send({ method: 'PATCH', path: `${path}?fieldManager=${fieldManager}`, body });
}

/** A manifest's `resourceVersion` is a precondition, which our own takeover must not break. */
function followVersion(object: JsonObject, { before, current }: Record<'before' | 'current', KubeObject>): JsonObject {
  const { metadata } = object;
  if (!isRecord(metadata) || metadata['resourceVersion'] !== before.metadata.resourceVersion) return object;
  return { ...object, metadata: { ...metadata, resourceVersion: current.metadata.resourceVersion } };
}

/**
 * Returns the part of a stored object that the manifest can change, to tell "configured" from "unchanged". The status
 * is omitted unless the manifest sets it, because a controller may write it at any time.
 */
function appliedPart(stored: KubeObject, { object }: Manifest): unknown {
  return {
    ...stored,
    metadata: { ...stored.metadata, resourceVersion: undefined, managedFields: undefined },
    ...(!('status' in object) && { status: undefined }),
  };
}
