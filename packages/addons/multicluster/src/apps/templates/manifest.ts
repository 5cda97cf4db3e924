/**
 * This file converts between templates and Manifests. A template is an object to deploy to child clusters. It is stored
 * wrapped in a Manifest, so that the parent cluster does not run it.
 */
import { stringifyExactJson } from '@flotilla/base';
import { type KubeObject, parseApiVersion, requestEntityTooLarge } from '@flotilla/api';
import type { ObjectName } from '@flotilla/api-client';
import { appsGroup, derivedName } from '../kinds/feed.ts';
import { type Manifest, appsApiVersion, manifests, reservedNamespace, templateMaxBytes } from '../kinds/objects.ts';

export const configLabel = (part: string): string => `${appsGroup}/config.${part}`;

export const skipsValidation = ({ metadata }: KubeObject): boolean =>
  metadata.annotations?.[`${appsGroup}/skip-validating`] === 'true';

const isSubdomain = (name: string): boolean =>
  name.length <= 253 && name.split('.').every((part) => /^[a-z0-9]([-a-z0-9]*[a-z0-9])?$/.test(part));

/**
 * Returns the namespace and name of a template's Manifest. The name is `<plural>.[<namespace>.]<name>`, as in
 * Clusternet. If the template's name is not valid there, such as `system:viewer`, a derived name is used.
 */
export function manifestName(plural: string, { namespace, name }: ObjectName): ObjectName {
  const prefix = namespace ? `${plural}.${namespace}.` : `${plural}.`;
  return { namespace: reservedNamespace, name: prefix + (isSubdomain(prefix + name) ? name : derivedName(name, name)) };
}

/**
 * Returns a copy of the object without its status and without cluster-specific metadata, such as the UID and
 * resourceVersion.
 */
export function stripClusterFields(object: KubeObject): KubeObject {
  const { status: _, ...rest } = object as KubeObject & { readonly status?: unknown };
  const { name, namespace, labels, annotations, finalizers } = object.metadata;
  return { ...rest, metadata: { name, namespace, labels, annotations, finalizers } };
}

/**
 * Serializes a template as JSON and checks its size.
 * @throws ApiError RequestEntityTooLarge if the JSON is larger than `templateMaxBytes`
 */
export function checkedJson(object: KubeObject): Buffer {
  const json = Buffer.from(stringifyExactJson(object));
  if (json.length > templateMaxBytes)
    throw requestEntityTooLarge(`a template may have ${templateMaxBytes} bytes, and this one has ${json.length}`);
  return json;
}

const sizes = new WeakMap<KubeObject, number>();

/**
 * Returns the number of bytes that a template counts toward a namespace's size limits. This is its JSON size plus an
 * allowance for the object that wraps it.
 */
export function storedBytes(template: KubeObject): number {
  const bytes = sizes.get(template) ?? Buffer.byteLength(stringifyExactJson(template)) + 2048;
  sizes.set(template, bytes);
  return bytes;
}

export function buildManifest(plural: string, object: KubeObject): Manifest {
  const template = stripClusterFields(object);
  checkedJson(template);
  const { name, namespace = '', managedFields } = object.metadata;
  const parts = Object.entries({ ...parseApiVersion(object.apiVersion), kind: object.kind, namespace, name });
  const labels = parts
    .filter(([, value]) => /^([a-z0-9]([-\w.]{0,61}[a-z0-9])?)?$/i.test(value))
    .map(([part, value]) => [configLabel(part), value] as const);
  return {
    apiVersion: appsApiVersion,
    kind: manifests.kind,
    metadata: { ...manifestName(plural, object.metadata), labels: Object.fromEntries(labels) },
    template: { ...template, metadata: { ...template.metadata, managedFields } },
  };
}

/**
 * Returns a Manifest's template as the shadow API serves it, with the Manifest's UID, resourceVersion, creation time
 * and generation.
 */
export function templateIn({
  template,
  metadata: { uid, resourceVersion, creationTimestamp, generation },
}: Manifest): KubeObject {
  return { ...template, metadata: { ...template.metadata, uid, resourceVersion, creationTimestamp, generation } };
}
