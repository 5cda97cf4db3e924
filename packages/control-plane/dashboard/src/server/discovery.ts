/** The kinds that the server can list, and their paths. The frame calls `useDiscovery`, and draws the whole page again when they change. */
import type { GroupDiscovery, GroupDiscoveryList, KubeObject } from '@flotilla/api';
import { type Reference, qualifiedKindName, referenceTo } from '../objects/kinds.ts';
import { Rejection, getJson } from './request.ts';
import { type Reader, type Reading, useRepeated } from './use-repeated.ts';

export interface Resource {
  /** As `qualifiedKindName` returns it. */
  readonly kind: string;
  /** The plural, for people: `ConfigMaps`. */
  readonly title: string;
  readonly group: string;
  readonly apiVersion: string;
  readonly plural: string;
  readonly shortNames: readonly string[];
  readonly isNamespaced: boolean;
  readonly verbs: readonly string[];
  readonly subresources: readonly string[];
}

const accept = 'application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList';
/** Its objects are views of Manifests that carry the apiVersion of a real kind, so an action on one would hit the real object. */
const shadowGroup = 'shadow';

let served: ReadonlyMap<string, Resource> = new Map();

const discovery: Reader<readonly Resource[]> = {
  pauseMs: 5_000,
  async read(path, { show, signal, previous }) {
    const lists = await Promise.all(['/api', path].map((root) => getJson<GroupDiscoveryList>(root, signal, accept)));
    const all = lists
      .flatMap(({ items }) => items)
      .flatMap(resourcesOf)
      .filter(({ group }) => group !== shadowGroup);
    // Versions come in the order of preference, and the last entry of a key wins.
    served = new Map(all.toReversed().map((resource) => [resource.kind, resource]));
    const sorted = [...served.values()].sort((one, other) => one.title.localeCompare(other.title));
    show(previous && JSON.stringify(previous) === JSON.stringify(sorted) ? previous : sorted);
  },
};

function resourcesOf({ metadata: { name: group = '' }, versions }: GroupDiscovery): readonly Resource[] {
  return versions.flatMap(({ version, resources }) => {
    const apiVersion = group ? `${group}/${version}` : version;
    // An aggregated server that is down has no resources.
    const listable = (resources ?? []).filter(({ verbs }) => verbs?.includes('list'));
    return listable.map(
      ({ resource: plural, responseKind: { kind }, scope, verbs, shortNames = [], subresources = [] }) => ({
        kind: qualifiedKindName({ apiVersion, kind }),
        title: plural.startsWith(kind.slice(0, -1).toLowerCase())
          ? kind.slice(0, -1) + plural.slice(kind.length - 1)
          : kind,
        group,
        apiVersion,
        plural,
        shortNames,
        isNamespaced: scope === 'Namespaced',
        verbs,
        subresources: subresources.map(({ subresource }) => subresource),
      }),
    );
  });
}

export const useDiscovery = (): Reading<readonly Resource[]> => useRepeated('/apis', discovery);

export const findServedResource = (kind: string): Resource | undefined => served.get(kind);

/** @throws Rejection if the kind is not served. */
export function objectPath({ kind, namespace, name }: Reference): string {
  const resource = served.get(kind);
  if (!resource) throw new Rejection(404, `The server does not have the kind ${kind}.`);
  const { group, apiVersion, plural, isNamespaced } = resource;
  const segments = [...(isNamespaced && namespace ? ['namespaces', namespace] : []), plural, ...(name ? [name] : [])];
  return [group ? '/apis' : '/api', apiVersion, ...segments.map(encodeURIComponent)].join('/');
}

export const pathTo = (object: KubeObject): string => objectPath(referenceTo(object));
