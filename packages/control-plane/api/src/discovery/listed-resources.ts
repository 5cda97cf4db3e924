/**
 * Converts the legacy `APIResourceList` of another API server to the format of aggregated discovery, in which
 * subresources are nested under their resource.
 */
import { isRecord } from '@flotilla/base';
import { ownValue, scalarText } from '../custom/json.ts';
import type { GroupVersionKind } from '../kind.ts';
import type { ResourceDiscovery, SubresourceDiscovery } from './aggregated.ts';

interface Listed {
  readonly name: string;
  readonly responseKind: GroupVersionKind;
  readonly scope: ResourceDiscovery['scope'];
  readonly singularResource: string;
  readonly verbs: readonly string[];
  readonly shortNames: readonly string[];
  readonly categories: readonly string[];
}

interface Version {
  readonly group?: string | undefined;
  readonly version?: string | undefined;
}

/**
 * Returns the resources in an APIResourceList, each with its subresources.
 * @throws Error if the document is not an APIResourceList
 */
export function discoveredResources(list: unknown, version: Version): readonly ResourceDiscovery[] {
  if (!isRecord(list) || list['kind'] !== 'APIResourceList') throw new Error('the response is not an APIResourceList');
  const resources = ownValue(list, 'resources');
  const entries = (Array.isArray(resources) ? resources : []).filter(isRecord).map((entry): Listed => {
    const text = (field: string, missing = ''): string => scalarText(ownValue(entry, field)) || missing;
    const texts = (field: string): readonly string[] => {
      const value = ownValue(entry, field);
      return Array.isArray(value) ? value.map(String) : [];
    };
    return {
      name: text('name'),
      responseKind: {
        group: text('group', version.group),
        version: text('version', version.version),
        kind: text('kind'),
      },
      scope: entry['namespaced'] === true ? 'Namespaced' : 'Cluster',
      singularResource: text('singularName'),
      verbs: texts('verbs'),
      shortNames: texts('shortNames'),
      categories: texts('categories'),
    };
  });
  return entries
    .filter(({ name }) => !name.includes('/'))
    .map(({ name, shortNames, categories, ...resource }) => {
      const subresources = subresourcesOf(name, entries);
      return {
        resource: name,
        ...resource,
        ...(shortNames.length > 0 && { shortNames }),
        ...(categories.length > 0 && { categories }),
        ...(subresources.length > 0 && { subresources }),
      };
    });
}

function subresourcesOf(resource: string, entries: readonly Listed[]): readonly SubresourceDiscovery[] {
  const prefix = `${resource}/`;
  return entries
    .filter(({ name }) => name.startsWith(prefix))
    .map(({ name, responseKind, verbs }) => ({ subresource: name.slice(prefix.length), responseKind, verbs }));
}
