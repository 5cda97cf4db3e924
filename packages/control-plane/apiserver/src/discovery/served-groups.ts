/**
 * Builds the list of API groups for `/apis` from the locally served kinds and the aggregated APIs, sorted by priority.
 */
import {
  type GroupDiscovery,
  type Kind,
  type VersionOfGroup,
  apiServiceName,
  groupDiscoveryList,
  groupsInOrder,
  nodeMetrics,
} from '@flotilla/api';
import type { ApiView } from '../aggregation/api-view.ts';
import { ownPriority } from '../aggregation/own-priorities.ts';

export function servedGroups(kinds: readonly Kind[], { priorities, aggregated }: ApiView): readonly GroupDiscovery[] {
  const elsewhere = new Set(aggregated.map(apiServiceName));
  // A metrics server replaces every version of the built-in API. Otherwise clients would prefer a version that it lacks.
  const hasMetricsServer = aggregated.some(({ group }) => group === nodeMetrics.group);
  const local = kinds.filter(({ group }) => !hasMetricsServer || group !== nodeMetrics.group);
  const own = groupDiscoveryList(local, 'named').items.flatMap(({ metadata: { name: group = '' }, versions }) =>
    versions
      .filter(({ version }) => !elsewhere.has(apiServiceName({ group, version })))
      .map((discovery): VersionOfGroup => ({ group, discovery })),
  );
  const others = aggregated
    .filter(({ group }) => group !== '')
    .map(({ group, version, resources, isCurrent }): VersionOfGroup => ({
      group,
      discovery: { version, resources, freshness: isCurrent ? 'Current' : 'Stale' },
    }));
  return groupsInOrder(
    [...own, ...others],
    (version) => priorities.get(apiServiceName(version)) ?? ownPriority(version),
  );
}
