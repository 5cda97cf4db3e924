/** Implements `flotilla apply`, which creates or updates the objects of a manifest. */
import { isDeepStrictEqual } from 'node:util';
import { isRecord } from '@flotilla/base';
import { type ApiResource, discoverResources, findKind, resourcePath } from '@flotilla/cluster/kube';
import { type KubeConnection, bodyOrThrow } from '@flotilla/api-client/raw-connection';
import type { Manifest } from '@flotilla/cluster/manifests';
import { readMetadataFields, qualifiedKind } from './targets.ts';

export interface ApplyOptions {
  readonly namespace: string;
  /** Receives a result line for each object. */
  readonly tell: (line: string) => void;
  /** If true, existing objects are left unchanged. */
  readonly onlyCreates?: boolean;
  /** Receives each failure, after which the next object is tried. Default: the first failure is thrown. */
  readonly onRejected?: (manifest: Manifest, error: unknown) => void;
}

/** Creates each object, or patches it to match the manifest. */
export async function applyManifests(
  connection: KubeConnection,
  manifests: readonly Manifest[],
  options: ApplyOptions,
): Promise<void> {
  const resources = await discoverResources(connection);
  for (const manifest of manifests) {
    try {
      const resource = findKind(resources, manifest.apiVersion, manifest.kind);
      const namespace = manifest.namespace ?? options.namespace;
      const verb = await applyOne(connection, resource, { ...manifest, namespace }, options);
      if (verb !== undefined) options.tell(`${qualifiedKind(resource)}/${manifest.name} ${verb}`);
    } catch (error) {
      if (!options.onRejected) throw error;
      options.onRejected(manifest, error);
    }
  }
}

async function applyOne(
  connection: KubeConnection,
  resource: ApiResource,
  manifest: Manifest,
  { onlyCreates = false },
): Promise<string | undefined> {
  const { name, namespace, object } = manifest;
  const path = resourcePath(resource, { name, namespace });
  const query = '?fieldManager=flotilla&fieldValidation=Strict';
  const present = await connection.send({ method: 'GET', path });
  if (present.status === 404) {
    const collection = resourcePath(resource, { namespace });
    const body = { type: 'application/json', value: object };
    bodyOrThrow(await connection.send({ method: 'POST', path: collection + query, body }));
    return 'created';
  }
  const before = bodyOrThrow(present);
  if (onlyCreates) return undefined;
  const patch = (type: string) =>
    connection.send({ method: 'PATCH', path: path + query, body: { type, value: object } });
  const strategic = await patch('application/strategic-merge-patch+json');
  // Fall back to a JSON merge patch on 415, because custom resources do not support strategic merge patches.
  const after = bodyOrThrow(strategic.status === 415 ? await patch('application/merge-patch+json') : strategic);
  return isDeepStrictEqual(appliedPart(before, manifest), appliedPart(after, manifest)) ? 'unchanged' : 'configured';
}

/**
 * Returns the part of a stored object that the manifest can change, to tell "configured" from "unchanged". The status
 * is omitted unless the manifest sets it, because a controller may write it at any time.
 */
function appliedPart(stored: unknown, { object }: Manifest): unknown {
  return {
    ...(isRecord(stored) && stored),
    metadata: { ...readMetadataFields(stored), resourceVersion: undefined, managedFields: undefined },
    ...(!('status' in object) && { status: undefined }),
  };
}
