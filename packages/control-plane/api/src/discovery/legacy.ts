/**
 * Builds the legacy discovery documents, of which there is one for each level (`APIVersions`, `APIGroupList`,
 * `APIGroup`, `APIResourceList`).
 */
import { createHash } from 'node:crypto';
import { apiVersionOf } from '../registration/kind-registry.ts';
import type { Kind } from '../kind.ts';
import type { Subresource } from '../resource.ts';
import { servedSubresources } from '../served-version.ts';
import type { GroupDiscovery } from './aggregated.ts';

interface VersionEntry {
  readonly groupVersion: string;
  readonly version: string;
}

interface ApiVersions {
  readonly kind: 'APIVersions';
  readonly versions: readonly string[];
  readonly serverAddressByClientCIDRs: readonly { readonly clientCIDR: string; readonly serverAddress: string }[];
}

interface ApiGroup {
  readonly name: string;
  readonly versions: readonly VersionEntry[];
  readonly preferredVersion: VersionEntry;
}

interface ApiResource {
  readonly name: string;
  readonly singularName: string;
  readonly namespaced: boolean;
  /**
   * The API group of a subresource's kind. `group` and `version` are set only if they differ from those of the
   * enclosing APIResourceList.
   */
  readonly group?: string;
  readonly version?: string;
  readonly kind: string;
  readonly verbs: readonly string[];
  readonly shortNames?: readonly string[];
  readonly categories?: readonly string[];
  /** An opaque value that changes with the storage version. Absent if the objects are not stored. */
  readonly storageVersionHash?: string;
}

/** Returns the response to GET /api. `serverAddress` has the form `host:port`. */
export function apiVersions(serverAddress: string): ApiVersions {
  return {
    kind: 'APIVersions',
    versions: ['v1'],
    serverAddressByClientCIDRs: [{ clientCIDR: '0.0.0.0/0', serverAddress }],
  };
}

function groupEntries(groups: readonly GroupDiscovery[]): readonly ApiGroup[] {
  return groups.flatMap(({ metadata: { name = '' }, versions: served }) => {
    const versions = served.map(({ version }) => ({ groupVersion: apiVersionOf({ group: name, version }), version }));
    const [preferredVersion] = versions;
    return preferredVersion ? [{ name, versions, preferredVersion }] : [];
  });
}

/** Returns the response to GET /apis, built from the groups of aggregated discovery. */
export function apiGroupList(groups: readonly GroupDiscovery[]): {
  readonly kind: 'APIGroupList';
  readonly apiVersion: 'v1';
  readonly groups: readonly ApiGroup[];
} {
  return { kind: 'APIGroupList', apiVersion: 'v1', groups: groupEntries(groups) };
}

/** Returns the response to GET /apis/GROUP, or undefined if the group is not served. */
export function apiGroup(
  groups: readonly GroupDiscovery[],
  group: string,
): (ApiGroup & { readonly kind: 'APIGroup'; readonly apiVersion: 'v1' }) | undefined {
  const [found] = groupEntries(groups.filter(({ metadata }) => metadata.name === group));
  return found && { kind: 'APIGroup', apiVersion: 'v1', ...found };
}

/** Computes the same hash as kube-apiserver. */
function storageVersionHash({ group, version, kind }: Kind): string {
  return createHash('sha256').update(`${group}/${version}/${kind}`).digest().toString('base64', 0, 8);
}

function resourceEntry(kind: Kind): ApiResource {
  const { plural, namespaced } = kind;
  const { singular, verbs, shortNames, categories, versions } = kind.resource;
  const stored = verbs.includes('watch') ? versions[0] : undefined;
  return {
    name: plural,
    singularName: singular,
    namespaced,
    kind: kind.kind,
    verbs,
    ...(shortNames.length > 0 && { shortNames }),
    ...(categories.length > 0 && { categories }),
    ...(stored && { storageVersionHash: storageVersionHash(stored) }),
  };
}

function subresourceEntry(kind: Kind, { name, responseKind, verbs }: Subresource): ApiResource {
  const { group, version } = responseKind;
  const foreign = apiVersionOf(responseKind) !== kind.apiVersion;
  return {
    name: `${kind.plural}/${name}`,
    singularName: '',
    namespaced: kind.namespaced,
    ...(foreign && { group, version }),
    kind: responseKind.kind,
    verbs,
  };
}

/** Returns the response to GET /api/v1 or GET /apis/GROUP/VERSION, or undefined if that version is not served. */
export function apiResourceList(
  kinds: readonly Kind[],
  apiVersion: string,
):
  | {
      readonly kind: 'APIResourceList';
      readonly apiVersion: 'v1';
      readonly groupVersion: string;
      readonly resources: readonly ApiResource[];
    }
  | undefined {
  const members = kinds.filter((kind) => kind.apiVersion === apiVersion);
  if (members.length === 0) return undefined;
  const resources = members.flatMap((kind) => [
    resourceEntry(kind),
    ...servedSubresources(kind).map((subresource) => subresourceEntry(kind, subresource)),
  ]);
  return { kind: 'APIResourceList', apiVersion: 'v1', groupVersion: apiVersion, resources };
}
