/**
 * The ClusterRole aggregation controller. It gives each ClusterRole that has an `aggregationRule` the rules of all
 * ClusterRoles that match the rule's selectors. `view`, `edit` and `admin` are such roles.
 */
import {
  type ClusterRole,
  type PolicyRule,
  clusterRoles,
  deepEqual,
  matchesLabels,
  compileLabelSelector,
} from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import type { ControllerDefinition } from '../framework/controller.ts';

const selectorsOf = ({ aggregationRule }: ClusterRole) => aggregationRule?.clusterRoleSelectors ?? [];

/** Returns the rules of all ClusterRoles that `role` aggregates, ordered by role name and without duplicates. */
export function aggregatedRules(role: ClusterRole, all: readonly ClusterRole[]): readonly PolicyRule[] {
  const selectors = selectorsOf(role).map(compileLabelSelector);
  const rules: PolicyRule[] = [];
  const sources = all
    .filter(({ metadata }) => metadata.name !== role.metadata.name)
    .filter(({ metadata }) => selectors.some((selector) => matchesLabels(selector, metadata.labels)))
    .sort((a, b) => (a.metadata.name < b.metadata.name ? -1 : 1));
  for (const rule of sources.flatMap((source) => source.rules ?? [])) {
    if (!rules.some((known) => deepEqual(known, rule))) rules.push(rule);
  }
  return rules;
}

export const clusterRoleAggregationController: ControllerDefinition = {
  name: 'clusterrole-aggregation-controller',
  serviceAccount: 'clusterrole-aggregation-controller',
  workers: 1,
  reads: [clusterRoles],
  register({ caches, client, enqueueOn }) {
    const roles = caches.of(clusterRoles);
    // Every aggregated role is requeued on any ClusterRole change, because any role can match a selector and aggregated
    // roles can select each other.
    enqueueOn(clusterRoles, () =>
      roles
        .list()
        .filter((role) => selectorsOf(role).length > 0)
        .map(keyOf),
    );
    return async (key, signal) => {
      const role = roles.get(key);
      if (!role || selectorsOf(role).length === 0) return undefined;
      const rules = aggregatedRules(role, roles.list());
      if (deepEqual(role.rules ?? [], rules)) return undefined;
      await client.resource(clusterRoles).update({ ...role, rules }, { signal });
      return undefined;
    };
  },
};
