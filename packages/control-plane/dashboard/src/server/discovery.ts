/**
 * API discovery for the dashboard: the kinds that the API server can list, and their URL paths. The root component
 * calls `useDiscovery`, and re-renders the whole page when the kinds change.
 */
import type { GroupDiscovery, GroupDiscoveryList, KubeObject } from '@flotilla/api';
import { type Reference, qualifiedKindName, referenceTo } from '../objects/kinds.ts';
import { Rejection, getJson } from './request.ts';
import { type Reader, type Reading, useRepeated } from './use-repeated.ts';

export interface Resource {
  /** The kind, in the form that `qualifiedKindName` returns. */
  readonly kind: string;
  /** The plural name for display, e.g. `ConfigMaps`. */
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
/**
 * The `shadow` API group of the multicluster add-on, which the dashboard hides. Its objects are views of the templates
 * that the add-on stores for child clusters. A view has the apiVersion of a real kind, so an action on the view would
 * affect the real object.
 */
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
    // Reverse the list so that each kind's preferred version wins. Discovery lists the preferred version first, and a
    // Map keeps the last entry for a key.
    served = new Map(all.toReversed().map((resource) => [resource.kind, resource]));
    const sorted = [...served.values()].sort((one, other) => one.title.localeCompare(other.title));
    show(previous && JSON.stringify(previous) === JSON.stringify(sorted) ? previous : sorted);
  },
};

function resourcesOf({ metadata: { name: group = '' }, versions }: GroupDiscovery): readonly Resource[] {
  return versions.flatMap(({ version, resources }) => {
    const apiVersion = group ? `${group}/${version}` : version;
    // `resources` is missing for an aggregated API server that is down.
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

/** Returns the object that the subject of a finding names, or undefined for a subject such as `cluster`. */
export function findSubject(subject: string, kinds: Iterable<string> = served.keys()): Reference | undefined {
  const [word, ...names] = subject.replace(/^claim\//, 'persistentvolumeclaim/').split('/');
  // Findings are about built-in kinds, whose groups have no dot or end in `k8s.io`.
  const kind = [...kinds].find((one) => one.replace(/\.(\w+|\w+\.k8s\.io)$/, '').toLowerCase() === word);
  return kind === undefined || names.length === 0 ? undefined : { kind, namespace: names.at(-2), name: names.at(-1) };
}

/**
 * Returns the API path of an object or a collection.
 * @throws Rejection with code 404 if the kind is not served
 */
export function objectPath({ kind, namespace, name }: Reference): string {
  const resource = served.get(kind);
  if (!resource) throw new Rejection(404, `The server does not have the kind ${kind}.`);
  const { group, apiVersion, plural, isNamespaced } = resource;
  const segments = [...(isNamespaced && namespace ? ['namespaces', namespace] : []), plural, ...(name ? [name] : [])];
  return [group ? '/apis' : '/api', apiVersion, ...segments.map(encodeURIComponent)].join('/');
}

export const pathTo = (object: KubeObject): string => objectPath(referenceTo(object));
