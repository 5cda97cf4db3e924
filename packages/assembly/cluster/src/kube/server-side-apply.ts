/**
 * Applies manifests with server-side apply, so that a field removed from a manifest is also removed from its object.
 */
import { type KubeConnection, bodyOrThrow } from '@flotilla/api-client/raw-connection';
import { type ApiResource, findKind, resourcePath } from './discovery.ts';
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
  readonly resources: readonly ApiResource[];
  /** The default namespace for a manifest that does not specify one. */
  readonly namespace: string;
  readonly fieldManager: string;
}

/**
 * Applies one manifest with server-side apply, forcing ownership of fields that conflict with other field managers.
 * @returns the stored object
 * @throws OperatingError with the server's message if the request is rejected
 */
export async function serverSideApply(
  connection: KubeConnection,
  manifest: Manifest,
  options: ApplyOptions,
): Promise<unknown> {
  const { apiVersion, kind, name, namespace = options.namespace, object } = manifest;
  const at = resourcePath(findKind(options.resources, apiVersion, kind), { name, namespace });
  const path = `${at}?fieldManager=${options.fieldManager}&force=true&fieldValidation=Strict`;
  const body = { type: 'application/apply-patch+yaml', value: object };
  return bodyOrThrow(await connection.send({ method: 'PATCH', path, body }));
}
