/** Applies manifests so that a field that leaves a manifest also leaves its object. */
import { type KubeConnection, bodyOrThrow } from './connection.ts';
import { type ApiResource, findKind, resourcePath } from './discovery.ts';
import type { Manifest } from './manifests.ts';

/** Kinds that others need, in the order in which they are applied. */
const first = ['Namespace', 'CustomResourceDefinition'];

/** All other kinds keep their order. */
export function inApplyOrder(manifests: readonly Manifest[]): readonly Manifest[] {
  const rank = ({ kind }: Manifest): number => (first.includes(kind) ? first.indexOf(kind) : first.length);
  return manifests.toSorted((a, b) => rank(a) - rank(b));
}

export interface ApplyOptions {
  readonly resources: readonly ApiResource[];
  /** For a manifest that names none. */
  readonly namespace: string;
  readonly fieldManager: string;
}

/** Takes over the fields of other managers. @throws OperatingError with the server's message */
export async function serverSideApply(
  connection: KubeConnection,
  manifest: Manifest,
  options: ApplyOptions,
): Promise<void> {
  const { apiVersion, kind, name, namespace = options.namespace, object } = manifest;
  const at = resourcePath(findKind(options.resources, apiVersion, kind), { name, namespace });
  const path = `${at}?fieldManager=${options.fieldManager}&force=true&fieldValidation=Strict`;
  const body = { type: 'application/apply-patch+yaml', value: object };
  bodyOrThrow(await connection.send({ method: 'PATCH', path, body }));
}
