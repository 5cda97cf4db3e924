/** Builds the `AdmissionRequest` that describes a request to webhooks and CEL expressions. */
import { randomUUID } from 'node:crypto';
import { type GroupVersionKind, type GroupVersionResource, type Kind, parseApiVersion } from '@flotilla/api';
import type { User } from '../../request/user.ts';
import { type AdmissionAttributes, type ShownType, qualifiedName } from '../plugin.ts';
import { type Shown, shownIn } from './shown.ts';

export interface AdmissionRequest extends Omit<Shown, 'type'> {
  readonly uid: string;
  readonly kind: GroupVersionKind;
  readonly resource: GroupVersionResource;
  readonly subResource?: string;
  /**
   * The kind of the original request. It can differ from `kind`, which is in the version that the webhook or policy
   * matched. The same holds for `requestResource` and `resource`.
   */
  readonly requestKind: GroupVersionKind;
  readonly requestResource: GroupVersionResource;
  readonly requestSubResource?: string;
  readonly name?: string;
  readonly namespace?: string;
  readonly operation: string;
  readonly userInfo: Omit<User, 'name'> & { readonly username: string };
  readonly dryRun: boolean;
  readonly options: object | null;
}

const kindOf = ({ apiVersion, kind }: ShownType): GroupVersionKind => ({ ...parseApiVersion(apiVersion), kind });
const resourceOf = ({ group, version, plural }: Kind): GroupVersionResource => ({ group, version, resource: plural });

const optionKinds = { CREATE: 'CreateOptions', UPDATE: 'UpdateOptions', DELETE: 'DeleteOptions' } as const;

/**
 * Returns the `options` of an AdmissionRequest. It is null for CONNECT, where the options are passed as the request's
 * `object`.
 */
function optionsOf({ operation, options, dryRun }: AdmissionAttributes): object | null {
  if (operation === 'CONNECT') return null;
  return { ...options, ...(dryRun && { dryRun: ['All'] }), kind: optionKinds[operation], apiVersion: 'meta.k8s.io/v1' };
}

/**
 * Builds the AdmissionRequest for a webhook or policy.
 * @param kind the API version in which the webhook or policy receives the objects.
 */
export async function admissionRequest(attributes: AdmissionAttributes, kind: Kind): Promise<AdmissionRequest> {
  const { operation, subresource, name, dryRun } = attributes;
  // For a Namespace object, the request's namespace is the object's own name.
  const namespace = qualifiedName(attributes.resource) === 'namespaces' ? name : attributes.namespace;
  const { name: username, ...user } = attributes.user;
  const { type, ...objects } = await shownIn(kind, attributes);
  return {
    uid: randomUUID(),
    kind: kindOf(type),
    resource: resourceOf(kind),
    ...(subresource !== '' && { subResource: subresource, requestSubResource: subresource }),
    requestKind: kindOf(type === kind ? attributes.kind : type),
    requestResource: resourceOf(attributes.kind),
    ...(name !== '' && { name }),
    ...(namespace !== '' && { namespace }),
    operation,
    userInfo: { username, ...user },
    ...objects,
    dryRun,
    options: optionsOf(attributes),
  };
}
