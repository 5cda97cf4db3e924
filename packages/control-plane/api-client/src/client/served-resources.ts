/** Uses API discovery to list the built-in, custom and aggregated resources that a server serves. */
import type { GroupDiscoveryList, KubeObject } from '@flotilla/api';
import { isRecord } from '@flotilla/base';
import type { ApiClient, ResourceType } from './client.ts';
import { badResponse } from '../transport/json.ts';
import type { CallOptions } from '../transport/transport.ts';

export interface ServedResource extends ResourceType<KubeObject> {
  /** The singular name, or the empty string if the server names none. */
  readonly singular: string;
  readonly shortNames: readonly string[];
  readonly categories: readonly string[];
  readonly verbs: readonly string[];
  /** The names of the resource's subresources, such as `status` and `scale`. */
  readonly subresources: readonly string[];
}

export interface Discovery {
  /** The served resources. Each is listed once, in its preferred version. */
  readonly resources: readonly ServedResource[];
  /** Every resource in all of its versions, with the preferred version first. */
  readonly allVersions: readonly ServedResource[];
  /** The group versions whose aggregated API server is unavailable. Their resources may be missing from `resources`. */
  readonly staleVersions: readonly string[];
}

export async function discoverResources(client: ApiClient, options: CallOptions = {}): Promise<Discovery> {
  const groups = (await client.transport.discover(options)).flatMap((document) => listOf(document).items);
  const resources = new Map<string, ServedResource>();
  const allVersions: ServedResource[] = [];
  const staleVersions: string[] = [];
  for (const { metadata, versions } of groups) {
    const group = metadata.name ?? '';
    for (const { version, resources: served, freshness } of versions) {
      if (freshness !== 'Current') staleVersions.push(`${group}/${version}`);
      for (const one of served ?? []) {
        const { resource: plural, singularResource, shortNames = [], categories = [], verbs } = one;
        // An entry that only holds subresources has no kind.
        const kind = one.responseKind?.kind;
        if (!kind) continue;
        const subresources = (one.subresources ?? []).map(({ subresource }) => subresource);
        const names = { group, version, kind, plural, singular: singularResource ?? '', shortNames, categories };
        const resource = { ...names, namespaced: one.scope === 'Namespaced', verbs, subresources };
        allVersions.push(resource);
        if (!resources.has(`${group}/${plural}`)) resources.set(`${group}/${plural}`, resource);
      }
    }
  }
  return { resources: [...resources.values()], allVersions, staleVersions };
}

function listOf(document: unknown): GroupDiscoveryList {
  if (isRecord(document) && document['kind'] === 'APIGroupDiscoveryList') {
    return { ...document, items: document['items'] ?? [] } as unknown as GroupDiscoveryList;
  }
  throw badResponse('expected an APIGroupDiscoveryList');
}
