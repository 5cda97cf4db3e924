/**
 * Applies manifests with server-side apply, so that a field removed from a manifest is also removed from its object.
 */
import type { KubeObject } from '@flotilla/api';
import { type ApiClient, type ServedResource, isNotFound } from '@flotilla/api-client';
import { findKind } from './resource-names.ts';
import type { Manifest } from './manifests.ts';

/** The kinds that other objects depend on. They are applied first, in this order. */
const first = ['Namespace', 'CustomResourceDefinition'];

/**
 * Sorts manifests so that Namespaces and CustomResourceDefinitions come first. All other manifests keep their relative
 * order.
 */
export function inApplyOrder(manifests: readonly Manifest[]): readonly Manifest[] {
  const rank = ({ kind }: Manifest): number => (first.includes(kind) ? first.indexOf(kind) : first.length);
  return manifests.toSorted((a, b) => rank(a) - rank(b));
}

export interface ApplyOptions {
  readonly resources: readonly ServedResource[];
  /** The default namespace for a manifest that does not specify one. */
  readonly namespace: string;
  readonly fieldManager: string;
}

/**
 * Applies one manifest with server-side apply, forcing ownership of fields that conflict with other field managers.
 * @returns the stored object
 * @throws ApiError if the request is rejected
 */
export async function serverSideApply(
  client: ApiClient,
  manifest: Manifest,
  options: ApplyOptions,
): Promise<KubeObject> {
  const { apiVersion, kind, name, namespace = options.namespace, object } = manifest;
  const patch = { type: 'application/apply-patch+yaml', body: object, force: true } as const;
  return await client
    .resource(findKind(options.resources, apiVersion, kind))
    .patch({ name, namespace }, patch, { fieldManager: options.fieldManager, fieldValidation: 'Strict' });
}

/** Returns the stored object of a manifest, or undefined if there is none. */
export async function readStored(
  client: ApiClient,
  manifest: Manifest,
  options: Omit<ApplyOptions, 'fieldManager'>,
): Promise<KubeObject | undefined> {
  const { apiVersion, kind, name, namespace = options.namespace } = manifest;
  try {
    return await client.resource(findKind(options.resources, apiVersion, kind)).get({ name, namespace });
  } catch (error) {
    if (isNotFound(error)) return undefined;
    throw error;
  }
}
