/** kubectl's ways to name objects: `TYPE[,TYPE…] [NAME…]` and `TYPE/NAME…`. A TYPE may be a category, such as `all`. */
import { restQuery } from '@flotilla/api-client/rest';
import { OperatingError, isRecord } from '@flotilla/base';
import { type ApiResource, type Fields, findResource, resourcePath } from '@flotilla/cluster/kube';

/** One object, or without a name all that the selector matches. */
export interface Target extends Scope {
  readonly resource: ApiResource;
  readonly name?: string;
}

export interface Scope {
  /** Undefined for all namespaces. */
  readonly namespace: string | undefined;
  readonly selector?: string | undefined;
}

/** @throws OperatingError `INVALID_OPTIONS`, `UNKNOWN_RESOURCE` */
export function resolveTargets(
  resources: readonly ApiResource[],
  args: readonly string[],
  scope: Scope,
): readonly Target[] {
  const named = (resource: ApiResource, name: string): Target => {
    // Its path would be that of the whole collection, or of the namespace.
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

function resourcesOf(resources: readonly ApiResource[], type: string): readonly ApiResource[] {
  const members = resources.filter(({ categories }) => categories.includes(type));
  const types = members.length === 0 ? [type] : members.map(({ plural, group }) => `${plural}.${group}`);
  return types.map((one) => findResource(resources, one));
}

export function targetPath(target: Target): string {
  return resourcePath(target.resource, target) + restQuery({ labelSelector: target.selector });
}

/** As kubectl prints it: `service`, `deployment.apps`. */
export function qualifiedKind({ kind, group }: ApiResource): string {
  return `${kind.toLowerCase()}${group && `.${group}`}`;
}

export function readMetadataFields(object: unknown): Fields {
  return isRecord(object) && isRecord(object['metadata']) ? object['metadata'] : {};
}

export function invalidOptionsError(message: string): OperatingError {
  return new OperatingError('INVALID_OPTIONS', message);
}
