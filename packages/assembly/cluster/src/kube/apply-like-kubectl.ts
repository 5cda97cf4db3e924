/**
 * Applies a user's manifest as `kubectl apply --server-side --force-conflicts` does. It writes under kubectl's field
 * manager, so a user can switch between the two commands, and either removes what the file has dropped.
 */
import { isDeepStrictEqual } from 'node:util';
import type { KubeObject } from '@flotilla/api';
import { type ApiClient, type ResourceClient, isConflict } from '@flotilla/api-client';
import { type JsonObject, isRecord } from '@flotilla/base';
import { findKind } from './resource-names.ts';
import type { Manifest } from './manifests.ts';
import { type ApplyOptions, readStored, serverSideApply } from './server-side-apply.ts';

export interface KubectlApplyOptions extends Omit<ApplyOptions, 'fieldManager'> {
  /** If true, an existing object is left as it is. */
  readonly onlyCreates?: boolean | undefined;
}

export type ApplyOutcome = 'created' | 'configured' | 'unchanged' | 'skipped';

const fieldManager = 'kubectl';
/** A controller may write the object between the read and the takeover. */
const maxTakeoverAttempts = 10;

/** @throws ApiError if a request is rejected */
export async function applyLikeKubectl(
  client: ApiClient,
  manifest: Manifest,
  options: KubectlApplyOptions,
): Promise<ApplyOutcome> {
  const objects = client.resource(findKind(options.resources, manifest.apiVersion, manifest.kind));
  const apply = (object: JsonObject): Promise<KubeObject> =>
    serverSideApply(client, { ...manifest, object }, { ...options, fieldManager });
  for (let attempt = 1; ; attempt++) {
    const before = await readStored(client, manifest, options);
    if (!before) return await apply(manifest.object).then(() => 'created');
    if (options.onlyCreates) return 'skipped';
    const current = await takeOverFields(objects, before).catch((error: unknown) => {
      if (!isConflict(error) || attempt >= maxTakeoverAttempts) throw error;
    });
    if (!current) continue;
    const after = await apply(followVersion(manifest.object, { before, current }));
    return isDeepStrictEqual(appliedPart(before, manifest), appliedPart(after, manifest)) ? 'unchanged' : 'configured';
  }
}

/** Gives our field manager the fields of earlier applies that were not server-side. Returns the object. */
async function takeOverFields(objects: ResourceClient<KubeObject>, live: KubeObject): Promise<KubeObject> {
  const { managedFields: entries = [], resourceVersion } = live.metadata;
  if (entries.every(({ operation, subresource }) => operation === 'Apply' || subresource)) return live;
  // Most applies end above, and need not load the package of the API.
  const managedFields = (await import('./earlier-applies.ts')).takeOverEarlierApplies(live, fieldManager);
  if (!managedFields) return live;
  const body = { metadata: { managedFields, resourceVersion } };
  return await objects.patch(live.metadata, { type: 'application/merge-patch+json', body }, { fieldManager });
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
