/**
 * Parses kubectl's syntax for naming objects: `TYPE[,TYPE…] [NAME…]` and `TYPE/NAME…`. A TYPE may be a category, such
 * as `all`.
 */
import type { ServedResource } from '@flotilla/api-client';
import { OperatingError, isRecord } from '@flotilla/base';
import { type Fields, findResource } from '@flotilla/cluster/kube';

/**
 * The objects that a request addresses: one named object or, if `name` is absent, all objects of the resource that
 * match the selector.
 */
export interface Target extends Scope {
  readonly resource: ServedResource;
  readonly name?: string;
}

export interface Scope {
  /** The namespace to work in. Undefined means all namespaces. */
  readonly namespace: string | undefined;
  readonly selector?: string | undefined;
}

/**
 * Resolves command line arguments, such as `pods web` or `svc/web`, into targets.
 * @throws OperatingError `INVALID_OPTIONS` if the arguments are malformed or conflict with the flags
 * @throws OperatingError `UNKNOWN_RESOURCE` if a type is not known
 */
export function resolveTargets(
  resources: readonly ServedResource[],
  args: readonly string[],
  scope: Scope,
): readonly Target[] {
  const named = (resource: ServedResource, name: string): Target => {
    // Reject the names "", "." and "..", because the request's URL would then address the whole collection or the
    // namespace.
    if (/^\.{0,2}$/.test(name)) throw invalidOptionsError(`"${name}" is not a valid name`);
    if (scope.selector) throw invalidOptionsError('give names or a selector, not both');
    if (scope.namespace === undefined && resource.namespaced)
      throw invalidOptionsError('a name needs a single namespace: leave out --all-namespaces or the name');
    return { ...scope, resource, name };
  };
  if (args.some((arg) => arg.includes('/'))) {
    return args.map((arg) => {
      const [type = '', name, ...more] = arg.split('/');
      if (name === undefined || more.length > 0)
        throw invalidOptionsError(`"${arg}": write TYPE NAME…, or TYPE/NAME for each object`);
      return named(findResource(resources, type), name);
    });
  }
  const [types = '', ...names] = args;
  return [...new Set(types.split(',').flatMap((type) => resourcesOf(resources, type)))].flatMap((resource) =>
    names.length === 0 ? { ...scope, resource } : names.map((name) => named(resource, name)),
  );
}

function resourcesOf(resources: readonly ServedResource[], type: string): readonly ServedResource[] {
  const members = resources.filter(({ categories }) => categories.includes(type));
  const types = members.length === 0 ? [type] : members.map(({ plural, group }) => `${plural}.${group}`);
  return types.map((one) => findResource(resources, one));
}

/** Returns a resource's kind as kubectl prints it, such as `service` or `deployment.apps`. */
export function qualifiedKind({ kind, group }: ServedResource): string {
  return `${kind.toLowerCase()}${group && `.${group}`}`;
}

export function readMetadataFields(object: unknown): Fields {
  return isRecord(object) && isRecord(object['metadata']) ? object['metadata'] : {};
}

export function invalidOptionsError(message: string): OperatingError {
  return new OperatingError('INVALID_OPTIONS', message);
}
