/**
 * Orders the API groups and their versions in discovery, according to the priorities in their APIServices. Clients
 * prefer the entries that come first.
 */
import { byVersion } from '../served-version.ts';
import type { GroupDiscovery, VersionDiscovery } from './aggregated.ts';

/** The `groupPriorityMinimum` and `versionPriority` of an APIService. */
export interface Priority {
  readonly group: number;
  readonly version: number;
}

export interface VersionOfGroup {
  readonly group: string;
  readonly discovery: VersionDiscovery;
}

/** Sorts groups by the highest priority among their versions, then alphabetically. */
export function groupsInOrder(
  versions: readonly VersionOfGroup[],
  priorityOf: (version: { readonly group: string; readonly version: string }) => Priority,
): readonly GroupDiscovery[] {
  const groups = new Map<string, { priority: number; versions: { discovery: VersionDiscovery; priority: number }[] }>();
  for (const { group, discovery } of versions) {
    const priority = priorityOf({ group, version: discovery.version });
    const known = groups.get(group) ?? { priority: 0, versions: [] };
    groups.set(group, known);
    known.priority = Math.max(known.priority, priority.group);
    known.versions.push({ discovery, priority: priority.version });
  }
  return [...groups]
    .toSorted(([nameA, a], [nameB, b]) => b.priority - a.priority || (nameA < nameB ? -1 : 1))
    .map(([name, group]) => ({
      metadata: { ...(name !== '' && { name }), creationTimestamp: null },
      versions: group.versions
        .toSorted((a, b) => b.priority - a.priority || byVersion(a.discovery.version, b.discovery.version))
        .map(({ discovery }) => discovery),
    }));
}
