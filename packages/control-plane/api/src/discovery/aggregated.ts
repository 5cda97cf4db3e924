/**
 * Builds the aggregated discovery documents (`apidiscovery.k8s.io/v2`), which list all groups, versions and resources
 * in one response.
 */
import type { GroupVersionKind, Kind } from '../kind.ts';
import type { Subresource } from '../resource.ts';
import { servedSubresources } from '../served-version.ts';

export interface SubresourceDiscovery {
  readonly subresource: string;
  readonly responseKind: GroupVersionKind;
  readonly verbs: readonly string[];
}

export interface ResourceDiscovery {
  readonly resource: string;
  readonly responseKind: GroupVersionKind;
  readonly scope: 'Namespaced' | 'Cluster';
  readonly singularResource: string;
  readonly verbs: readonly string[];
  readonly shortNames?: readonly string[];
  readonly categories?: readonly string[];
  readonly subresources?: readonly SubresourceDiscovery[];
}

export interface VersionDiscovery {
  readonly version: string;
  readonly resources: readonly ResourceDiscovery[];
  readonly freshness: 'Current' | 'Stale';
}

export interface GroupDiscovery {
  readonly metadata: { readonly name?: string; readonly creationTimestamp: null };
  readonly versions: readonly VersionDiscovery[];
}

export interface GroupDiscoveryList {
  readonly kind: 'APIGroupDiscoveryList';
  readonly apiVersion: 'apidiscovery.k8s.io/v2';
  readonly metadata: Readonly<Record<string, never>>;
  readonly items: readonly GroupDiscovery[];
}

function subresourceOf({ name, responseKind, verbs }: Subresource): SubresourceDiscovery {
  return { subresource: name, responseKind, verbs };
}

function resourceOf(row: Kind): ResourceDiscovery {
  const { group, version, kind, plural, namespaced } = row;
  const { singular, verbs, shortNames, categories } = row.resource;
  const subresources = servedSubresources(row);
  return {
    resource: plural,
    responseKind: { group, version, kind },
    scope: namespaced ? 'Namespaced' : 'Cluster',
    singularResource: singular,
    verbs,
    ...(shortNames.length > 0 && { shortNames }),
    ...(categories.length > 0 && { categories }),
    ...(subresources.length > 0 && { subresources: subresources.map(subresourceOf) }),
  };
}

function versionOf({ version, kinds }: GroupVersion): VersionDiscovery {
  return { version, resources: kinds.map(resourceOf), freshness: 'Current' };
}

/** Returns the aggregated discovery document for GET /api (`core`) or GET /apis (`named`). */
export function groupDiscoveryList(kinds: readonly Kind[], which: 'core' | 'named'): GroupDiscoveryList {
  const served = groupVersions(kinds).filter(({ group }) => (group === '') === (which === 'core'));
  const names = [...new Set(served.map(({ group }) => group))];
  const items = names.map((name) => ({
    metadata: { ...(name !== '' && { name }), creationTimestamp: null },
    versions: served.filter(({ group }) => group === name).map(versionOf),
  }));
  return { kind: 'APIGroupDiscoveryList', apiVersion: 'apidiscovery.k8s.io/v2', metadata: {}, items };
}

export interface GroupVersion {
  readonly group: string;
  readonly version: string;
  readonly apiVersion: string;
  readonly kinds: readonly Kind[];
}

/** Groups the kinds by group and version, in the order in which the kinds are registered. */
function groupVersions(kinds: readonly Kind[]): readonly GroupVersion[] {
  const byApiVersion = new Map<string, Kind[]>();
  for (const kind of kinds) byApiVersion.set(kind.apiVersion, [...(byApiVersion.get(kind.apiVersion) ?? []), kind]);
  return [...byApiVersion].flatMap(([apiVersion, members]) => {
    const [first] = members;
    return first ? [{ group: first.group, version: first.version, apiVersion, kinds: members }] : [];
  });
}
