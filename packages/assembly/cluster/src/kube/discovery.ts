/**
 * Discovers the resources that an API server serves, and resolves a resource name typed by a user, such as `po`,
 * `pods`, `pod` or `deployments.apps`.
 */
import { restPath } from '@flotilla/api-client/rest';
import { type JsonObject, OperatingError, isRecord, recordsInList, stringOrEmpty } from '@flotilla/base';
import { type KubeConnection, bodyOrThrow } from '@flotilla/api-client/raw-connection';

export interface ApiResource {
  readonly group: string;
  readonly version: string;
  readonly kind: string;
  readonly plural: string;
  readonly singular: string;
  readonly shortNames: readonly string[];
  readonly categories: readonly string[];
  readonly namespaced: boolean;
}

/**
 * Lists every resource in all of its versions, with the preferred version first. An unavailable aggregated API is
 * skipped, as in kubectl.
 */
export async function discoverResources(connection: KubeConnection): Promise<readonly ApiResource[]> {
  // The requests are sent one by one, because a second connection would cost more than it saves.
  const core = await discoverBelow(connection, '/api');
  return [...core, ...(await discoverBelow(connection, '/apis'))];
}

/** Asks for all groups in one response. Kubernetes before 1.30 ignores this, and only lists the groups. */
const aggregated = 'application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList,application/json';

async function discoverBelow(connection: KubeConnection, path: '/api' | '/apis'): Promise<readonly ApiResource[]> {
  const { items, groups } = bodyOrThrow(
    await connection.send({ method: 'GET', path, accept: aggregated }),
  ) as JsonObject;
  if (items !== undefined) return recordsInList(items).flatMap(resourcesOfGroup);
  const groupVersions = recordsInList(groups)
    .flatMap(({ preferredVersion, versions }) => recordsInList([preferredVersion, ...recordsInList(versions)]))
    .map(({ groupVersion }) => stringOrEmpty(groupVersion));
  const lists = [...new Set(path === '/api' ? ['v1'] : groupVersions)].map(async (groupVersion) => {
    const answer = await connection.send({ method: 'GET', path: `${path}/${groupVersion}` });
    const isUnavailable = path === '/apis' && [404, 503].includes(answer.status);
    return isUnavailable ? [] : resourcesOf(groupVersion, bodyOrThrow(answer) as JsonObject);
  });
  return (await Promise.all(lists)).flat();
}

function resourcesOfGroup({ metadata, versions }: JsonObject): readonly ApiResource[] {
  const group = stringOrEmpty(isRecord(metadata) && metadata['name']);
  return recordsInList(versions).flatMap(({ version, resources }) =>
    resourcesOf(`${group}/${stringOrEmpty(version)}`, {
      resources: recordsInList(resources).flatMap(({ resource, responseKind, scope, singularResource, ...rest }) =>
        isRecord(responseKind) && responseKind['kind']
          ? {
              ...rest,
              name: resource,
              kind: responseKind['kind'],
              namespaced: scope === 'Namespaced',
              singularName: singularResource,
            }
          : [],
      ),
    }),
  );
}

function resourcesOf(groupVersion: string, list: JsonObject): readonly ApiResource[] {
  const [version = '', group = ''] = groupVersion.split('/').reverse();
  return recordsInList(list['resources'])
    .filter((resource) => !stringOrEmpty(resource['name']).includes('/'))
    .map((resource) => ({
      group,
      version,
      kind: stringOrEmpty(resource['kind']),
      plural: stringOrEmpty(resource['name']),
      singular: stringOrEmpty(resource['singularName']),
      shortNames: Array.isArray(resource['shortNames']) ? resource['shortNames'].map(String) : [],
      categories: Array.isArray(resource['categories']) ? resource['categories'].map(String) : [],
      namespaced: resource['namespaced'] === true,
    }));
}

/**
 * Returns the resource with this plural, singular, kind or short name, optionally qualified by version and group.
 * @throws OperatingError `UNKNOWN_RESOURCE` if no resource matches
 */
export function findResource(resources: readonly ApiResource[], word: string): ApiResource {
  const wanted = word.toLowerCase();
  const found = resources.find(({ group, version, kind, plural, singular, shortNames }) =>
    [plural, singular || plural, kind.toLowerCase(), ...shortNames].some((name) =>
      [name, `${name}.${group}`, `${name}.${version}.${group}`].includes(wanted),
    ),
  );
  if (found) return found;
  const known = [...new Set(resources.map(({ plural }) => plural))].sort();
  throw new OperatingError('UNKNOWN_RESOURCE', `the server has no resource "${word}"; it has ${known.join(', ')}`);
}

/**
 * Returns the resource for an `apiVersion` and `kind`.
 * @throws OperatingError `UNKNOWN_RESOURCE` if the server does not serve that kind
 */
export function findKind(resources: readonly ApiResource[], apiVersion: string, kind: string): ApiResource {
  const [version = '', group = ''] = apiVersion.split('/').reverse();
  const found = resources.find((one) => one.kind === kind && one.group === group && one.version === version);
  if (found) return found;
  throw new OperatingError('UNKNOWN_RESOURCE', `the server has no kind ${kind} in ${apiVersion}`);
}

/** Returns the REST path of a resource's collection, or of one object if `name` is given. */
export function resourcePath(
  resource: ApiResource,
  at: { namespace?: string | undefined; name?: string | undefined },
): string {
  const { group, version, plural, namespaced } = resource;
  return restPath({
    group,
    version,
    resource: plural,
    name: at.name,
    namespace: namespaced ? at.namespace : undefined,
  });
}
