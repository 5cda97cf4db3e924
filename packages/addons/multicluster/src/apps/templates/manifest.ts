/** A template is stored in a Manifest, so nothing runs in the parent. */
import { type KubeObject, parseApiVersion, requestEntityTooLarge } from '@flotilla/api';
import type { ObjectName } from '@flotilla/api-client';
import { appsGroup, derivedName } from '../kinds/feed.ts';
import { type Manifest, appsApiVersion, manifests, reservedNamespace, templateMaxBytes } from '../kinds/objects.ts';

export const configLabel = (part: string): string => `${appsGroup}/config.${part}`;

export const skipsValidation = ({ metadata }: KubeObject): boolean =>
  metadata.annotations?.[`${appsGroup}/skip-validating`] === 'true';

const isSubdomain = (name: string): boolean =>
  name.length <= 253 && name.split('.').every((part) => /^[a-z0-9]([-a-z0-9]*[a-z0-9])?$/.test(part));

/** `<plural>.[<namespace>.]<name>`, as in Clusternet. A name such as `system:viewer` is replaced by a derived one. */
export function manifestName(plural: string, { namespace, name }: ObjectName): ObjectName {
  const prefix = namespace ? `${plural}.${namespace}.` : `${plural}.`;
  return { namespace: reservedNamespace, name: prefix + (isSubdomain(prefix + name) ? name : derivedName(name, name)) };
}

/** The object without its status, and without the metadata that belongs to one cluster. */
export function stripClusterFields(object: KubeObject): KubeObject {
  const { status: _, ...rest } = object as KubeObject & { readonly status?: unknown };
  const { name, namespace, labels, annotations, finalizers } = object.metadata;
  return { ...rest, metadata: { name, namespace, labels, annotations, finalizers } };
}

/** @throws ApiError RequestEntityTooLarge */
export function checkedJson(object: KubeObject): Buffer {
  const json = Buffer.from(JSON.stringify(object));
  if (json.length > templateMaxBytes)
    throw requestEntityTooLarge(`a template may have ${templateMaxBytes} bytes, and this one has ${json.length}`);
  return json;
}

const sizes = new WeakMap<KubeObject, number>();

/** For budgets. It includes an allowance for the object around the template. */
export function storedBytes(template: KubeObject): number {
  const bytes = sizes.get(template) ?? Buffer.byteLength(JSON.stringify(template)) + 2048;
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

/** The template as the shadow API shows it: with the identity and the version of its Manifest. */
export function templateIn({
  template,
  metadata: { uid, resourceVersion, creationTimestamp, generation },
}: Manifest): KubeObject {
  return { ...template, metadata: { ...template.metadata, uid, resourceVersion, creationTimestamp, generation } };
}
