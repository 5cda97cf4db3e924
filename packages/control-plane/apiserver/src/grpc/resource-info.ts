/**
 * Resolves the resource reference in a `flotilla.v1.Resources` message to the request attributes and the target that
 * the filters and the handler need.
 */
import {
  type Kind,
  type Target,
  badRequest,
  methodNotAllowed,
  groupResourceOf,
  servesVerb,
  unknownResource,
} from '@flotilla/api';
import type { flotilla } from '@flotilla/wire';
import type { RequestResolver } from '../filters/chain.ts';
import { listWidth } from '../flow-control/seat.ts';
import type { Registry } from '../registry/registry.ts';
import {
  type RequestAttributes,
  type RequestInfo,
  type RequestVerb,
  requestAttributes,
} from '../request/attributes.ts';

type Ref = flotilla.v1.IResourceRef | null | undefined;

/** The fields of a message that the filters read. */
export interface ResourceMessage {
  readonly ref?: Ref;
  readonly field_selector?: string;
  readonly label_selector?: string;
  readonly dry_run?: boolean | null;
  readonly content_type?: string | null;
}

export interface ResourceInfo extends RequestInfo {
  readonly attributes: RequestAttributes;
  readonly target: Target;
  readonly subresource: string;
}

export interface ServedResources {
  readonly registry: Registry;
  /** Returns the error for a request for a resource that is not served. */
  missing(): Error;
  /**
   * Returns true if an APIService delegates this group version to an aggregated server. Such APIs are available only
   * over REST.
   */
  isAggregated(api: { readonly group: string; readonly version: string }): boolean;
}

/**
 * Creates the resolver for one `flotilla.v1.Resources` request.
 * @param width the number of flow control seats that the request occupies. It is ignored for `list`, whose width
 *   depends on the number of objects.
 */
export function resourceResolver(
  served: ServedResources,
  verb: RequestVerb,
  message: ResourceMessage,
  width = 1,
): RequestResolver<ResourceInfo> {
  return {
    resolve() {
      const { target, subresource } = locate(served, message.ref);
      if (!servesVerb(target.kind, subresource, verb)) throw methodNotAllowed(groupResourceOf(target), verb);
      const { field_selector: fieldSelector = '', label_selector: labelSelector = '' } = message;
      // These verbs act on the whole collection, so the name is cleared before authorization. Otherwise permission for
      // one named object would grant access to the collection.
      const isCollection = verb === 'list' || verb === 'watch' || (verb === 'create' && subresource === '');
      const addressed = isCollection ? { ...target, name: '' } : target;
      return {
        target: addressed,
        subresource,
        attributes: requestAttributes(verb, { target: addressed, subresource, fieldSelector, labelSelector }),
        apiVersion: target.kind.version,
        isLongRunning: verb === 'watch',
        isMutating: verb !== 'get' && verb !== 'list',
        isDryRun: message.dry_run === true,
        isApply: message.content_type?.startsWith('application/apply-patch+') === true,
        isDeprecated: target.kind.deprecation !== undefined,
        width: verb === 'list' ? listWidth(served.registry.count(target.kind), 0) : width,
      };
    },
    describe(info) {
      const attributes = info?.attributes ?? unresolvedAttributes(verb, message.ref);
      return { attributes, apiVersion: attributes.version ?? '', uri: restPath(attributes, info?.target.kind) };
    },
  };
}

/**
 * Resolves a resource reference to its target and subresource.
 * @throws ApiError NotFound if the kind or subresource is not served, or BadRequest if the reference is invalid.
 */
function locate(
  { registry, missing, isAggregated }: ServedResources,
  ref: Ref,
): Pick<ResourceInfo, 'target' | 'subresource'> {
  const { group, version, resource, subresource, namespace, name } = partsOf(ref);
  // Reject an aggregated API even if this server has its own implementation of the same API group. On this error,
  // Flotilla's client repeats the call over REST.
  if (isAggregated({ group, version })) throw unknownResource();
  const kind = registry.kinds.current.byResource({ group, version, resource });
  if (!kind) throw missing();
  if (subresource !== '' && !kind.resource.subresources.some((known) => known.name === subresource)) {
    throw unknownResource();
  }
  if (!kind.namespaced && namespace !== '') throw badRequest(`${kind.plural} have no namespace`);
  for (const part of [namespace, name]) {
    if (part.includes('/') || part === '.' || part === '..')
      throw badRequest(`invalid path segment ${JSON.stringify(part)}`);
  }
  if (kind.namespaced && name !== '' && namespace === '') {
    throw badRequest('an empty namespace may not be set when a resource name is provided');
  }
  return { target: { kind, namespace, name }, subresource };
}

function partsOf(ref: Ref): Record<'group' | 'version' | 'resource' | 'subresource' | 'namespace' | 'name', string> {
  return {
    group: ref?.group ?? '',
    version: ref?.version ?? '',
    resource: ref?.resource ?? '',
    subresource: ref?.subresource ?? '',
    namespace: ref?.namespace ?? '',
    name: ref?.name ?? '',
  };
}

function unresolvedAttributes(verb: RequestVerb, ref: Ref): RequestAttributes {
  return { type: 'resource', verb, ...partsOf(ref) };
}

/** Returns the path of the equivalent REST request, which the audit log shows for a gRPC call. */
function restPath(attributes: RequestAttributes, kind: Kind | undefined): string {
  const { group, version = '', resource, subresource, namespace, name } = attributes;
  const scope = kind?.namespaced !== false && namespace !== '' ? ['namespaces', namespace] : [];
  const parts = [group === '' ? 'api' : 'apis', group, version, ...scope, resource, name, subresource];
  return `/${parts.filter((part) => part !== '').join('/')}`;
}
