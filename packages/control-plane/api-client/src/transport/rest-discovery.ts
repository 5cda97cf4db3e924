/**
 * Fetches the aggregated discovery documents over REST. Kubernetes before 1.30 does not serve them, so they are then
 * built from the resource list of each group version.
 */
import { ApiError } from '@flotilla/api';
import { type JsonObject, isRecord, recordsInList, stringOrEmpty } from '@flotilla/base';

type Get = (path: string, accept?: string) => Promise<unknown>;

const aggregated = 'application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList,application/json';

export async function discoverOverRest(get: Get): Promise<readonly unknown[]> {
  // The requests are sent one by one, because a second connection would cost more than it saves.
  return [await discoverBelow(get, '/api'), await discoverBelow(get, '/apis')];
}

async function discoverBelow(get: Get, path: '/api' | '/apis'): Promise<unknown> {
  const document = await get(path, aggregated);
  // An empty answer must not pass for a server without resources, so only a list of versions or groups is converted.
  if (!isRecord(document) || 'items' in document || !(document['versions'] ?? document['groups'])) return document;
  const groupVersions = recordsInList(document['groups'])
    .flatMap(({ preferredVersion, versions }) => recordsInList([preferredVersion, ...recordsInList(versions)]))
    .map(({ groupVersion }) => stringOrEmpty(groupVersion));
  const items = [...new Set(path === '/api' ? ['v1'] : groupVersions)].map(async (groupVersion) => {
    const [version, name] = groupVersion.split('/').reverse();
    const list = await get(`${path}/${groupVersion}`).catch((error: unknown) => {
      if (path === '/api' || !(error instanceof ApiError) || ![404, 503].includes(error.code)) throw error;
    });
    const resources = isRecord(list) ? toAggregated(recordsInList(list['resources'])) : undefined;
    return { metadata: { name }, versions: [{ version, resources, freshness: resources ? 'Current' : 'Stale' }] };
  });
  return { kind: 'APIGroupDiscoveryList', items: await Promise.all(items) };
}

function toAggregated(resources: readonly JsonObject[]): readonly JsonObject[] {
  const paths = resources.map(({ name }) => stringOrEmpty(name).split('/'));
  return resources
    .filter((_, index) => paths[index]?.length === 1)
    .map(({ name, kind, namespaced, singularName, ...rest }) => ({
      ...rest,
      resource: name,
      responseKind: { kind },
      scope: namespaced === true ? 'Namespaced' : 'Cluster',
      singularResource: singularName,
      subresources: paths.flatMap(([parent, subresource]) => (parent === name && subresource ? { subresource } : [])),
    }));
}
