/** Uses API discovery to list the built-in, custom and aggregated resources that a server serves. */
import type { GroupDiscoveryList, KubeObject } from '@flotilla/api';
import { isRecord } from '@flotilla/base';
import type { ApiClient, ResourceType } from './client.ts';
import { badResponse } from '../transport/json.ts';
import type { CallOptions } from '../transport/transport.ts';

export interface ServedResource extends ResourceType<KubeObject> {
  readonly verbs: readonly string[];
  /** The names of the resource's subresources, such as `status` and `scale`. */
  readonly subresources: readonly string[];
}

export interface Discovery {
  /** The served resources. Each is listed once, in its preferred version. */
  readonly resources: readonly ServedResource[];
  /** The group versions whose aggregated API server is unavailable. Their resources may be missing from `resources`. */
  readonly staleVersions: readonly string[];
}

export async function discoverResources(client: ApiClient, options: CallOptions = {}): Promise<Discovery> {
  const groups = (await client.transport.discover(options)).flatMap((document) => listOf(document).items);
  const resources = new Map<string, ServedResource>();
  const staleVersions: string[] = [];
  for (const { metadata, versions } of groups) {
    const group = metadata.name ?? '';
    for (const { version, resources: served, freshness } of versions) {
      if (freshness !== 'Current') staleVersions.push(`${group}/${version}`);
      for (const { resource: plural, responseKind, scope, verbs, subresources: parts = [] } of served ?? []) {
        const key = `${group}/${plural}`;
        if (resources.has(key)) continue;
        const { kind } = responseKind;
        const subresources = parts.map(({ subresource }) => subresource);
        resources.set(key, { group, version, kind, plural, namespaced: scope === 'Namespaced', verbs, subresources });
      }
    }
  }
  return { resources: [...resources.values()], staleVersions };
}

function listOf(document: unknown): GroupDiscoveryList {
  if (isRecord(document) && document['kind'] === 'APIGroupDiscoveryList') {
    return { ...document, items: document['items'] ?? [] } as unknown as GroupDiscoveryList;
  }
  throw badResponse('expected an APIGroupDiscoveryList');
}
