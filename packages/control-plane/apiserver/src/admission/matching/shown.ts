/**
 * The objects of a request as webhooks and policies see them, and the conversion of their changes back to the stored
 * form. They see the type of the endpoint: a Scale at `deployments/scale`, an Eviction at `pods/eviction`,
 * PodExecOptions at `pods/exec`.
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
  /** Null for a deletion. */
  readonly object: Partial<KubeObject> | null;
  readonly oldObject: KubeObject | null;
}

/** The results of conversion webhooks: several receivers and expressions want the same object in the same version. */
const converted = new WeakMap<KubeObject, WeakMap<Kind, KubeObject>>();

/**
 * An object in the version that a receiver wants. By the strategy `None` the object keeps the fields that this version does not know, as in
 * Kubernetes: a patch of the receiver would otherwise remove them.
 * @throws ApiError when a conversion webhook fails.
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
 * @param kind the version of the resource that the receiver wants
 * @throws ApiError when a conversion webhook fails.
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
 * The `object` of the attributes, after a receiver has changed what it was shown.
 * @throws ApiError BadRequest when the result has another type, or another name or namespace than the request.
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
  // A change of scale records no time.
  if (part) return part.merged(sent, object, '');
  // A custom object goes back to the version of the request.
  const own = attributes.kind;
  const back =
    kind !== own && kind.conversion?.strategy === 'None'
      ? matchToRequestUrl(decodeObject(own, { ...(changed as object), apiVersion: own.apiVersion }).object, place)
      : await servedObject(own, kind.toStored(sent));
  // The next plugin must see the added parts with their defaults, as it would see them in a request.
  return own.resource.defaults(back);
}

function scalePartOf({ kind, subresource }: AdmissionAttributes): ServedPart | undefined {
  return subresource === 'scale' ? servedPart(kind, subresource) : undefined;
}

/** A custom object without its field of replicas has no Scale to read. It counts as one with no replicas. */
function oldScale(part: ServedPart, { scale, current }: Readonly<Record<'scale' | 'current', KubeObject>>): KubeObject {
  try {
    return part.view(current);
  } catch (error) {
    if (!isReason(error, 'InternalError')) throw error;
    return { ...scale, spec: { replicas: 0 } } as KubeObject;
  }
}
