/**
 * Converts the objects of a request to the form that webhooks and policies see, and converts their changes back to the
 * stored form. Webhooks and policies see the type of the endpoint: a Scale for `deployments/scale`, an Eviction for
 * `pods/eviction`, and PodExecOptions for `pods/exec`.
 */
import {
  type Kind,
  type KubeObject,
  type ServedPart,
  matchToRequestUrl,
  decodeObject,
  isReason,
  servedPart,
} from '@flotilla/api';
import { servedObject } from '../../cache/served-versions.ts';
import type { AdmissionAttributes, ShownType } from '../plugin.ts';

export interface Shown {
  readonly type: ShownType;
  /** The new object in the request. Null for a delete. */
  readonly object: Partial<KubeObject> | null;
  readonly oldObject: KubeObject | null;
}

/**
 * Cache of conversion webhook results, because several webhooks and expressions may need the same object in the same
 * version.
 */
const converted = new WeakMap<KubeObject, WeakMap<Kind, KubeObject>>();

/**
 * Converts an object to the API version that a webhook or policy receives. With the conversion strategy `None`, fields
 * unknown to that version are kept, as in Kubernetes. Otherwise a mutation would drop them.
 * @throws ApiError if a conversion webhook fails.
 */
export async function inVersion(kind: Kind, object: KubeObject): Promise<KubeObject> {
  const { conversion, apiVersion } = kind;
  if (!conversion || object.apiVersion === apiVersion) return kind.fromStored(object);
  if (conversion.strategy === 'None') return { ...object, apiVersion };
  const forms = converted.get(object) ?? new WeakMap<Kind, KubeObject>();
  const form = forms.get(kind) ?? (await servedObject(kind, object));
  converted.set(object, forms.set(kind, form));
  return form;
}

/**
 * Returns the `object` and `oldObject` that a webhook or policy sees for a request.
 * @param kind the API version in which the webhook or policy receives the objects.
 * @throws ApiError if a conversion webhook fails.
 */
export async function shownIn(kind: Kind, attributes: AdmissionAttributes): Promise<Shown> {
  const { subject, operation, object, current } = attributes;
  if (subject.type === 'order') {
    const { metadata: _, ...options } = object;
    return { type: subject.bodyType, object: operation === 'CONNECT' ? options : object, oldObject: null };
  }
  if (operation === 'DELETE') return { type: kind, object: null, oldObject: await inVersion(kind, current ?? object) };
  const part = scalePartOf(attributes);
  if (!part)
    return {
      type: kind,
      object: await inVersion(kind, object),
      oldObject: current ? await inVersion(kind, current) : null,
    };
  const scale = part.view(object);
  return { type: part.type, object: scale, oldObject: oldScale(part, { scale, current: current ?? object }) };
}

/**
 * Converts an object that a webhook or policy has mutated back to the form of `attributes.object`.
 * @throws ApiError BadRequest if the result has a different type, name or namespace than the request.
 */
export async function withChange(kind: Kind, attributes: AdmissionAttributes, changed: unknown): Promise<KubeObject> {
  const { subject, object, current, namespace, name, isCreatedByUpdate = false } = attributes;
  if (subject.type === 'order') {
    const { apiVersion, kind: orderKind, metadata } = object;
    return { apiVersion, kind: orderKind, metadata, ...decodeObject(subject.bodyType, changed).object };
  }
  const part = scalePartOf(attributes);
  const place = { kind, namespace, name: current || isCreatedByUpdate ? name : '' };
  const sent = matchToRequestUrl(decodeObject(part?.type ?? kind, changed).object, place);
  // The `now` argument is empty because merging a Scale does not record a timestamp.
  if (part) return part.merged(sent, object, '');
  // A custom resource is converted back to the API version of the request.
  const own = attributes.kind;
  const back =
    kind !== own && kind.conversion?.strategy === 'None'
      ? matchToRequestUrl(decodeObject(own, { ...(changed as object), apiVersion: own.apiVersion }).object, place)
      : await servedObject(own, kind.toStored(sent));
  // Defaults are applied again so that the next plugin sees any added fields with their defaults, as it would in a
  // client's request.
  return own.resource.defaults(back);
}

function scalePartOf({ kind, subresource }: AdmissionAttributes): ServedPart | undefined {
  return subresource === 'scale' ? servedPart(kind, subresource) : undefined;
}

/**
 * Returns the Scale of the stored object. A custom resource whose replicas field is unset has no readable Scale, so it
 * is treated as having 0 replicas.
 */
function oldScale(part: ServedPart, { scale, current }: Readonly<Record<'scale' | 'current', KubeObject>>): KubeObject {
  try {
    return part.view(current);
  } catch (error) {
    if (!isReason(error, 'InternalError')) throw error;
    return { ...scale, spec: { replicas: 0 } } as KubeObject;
  }
}
