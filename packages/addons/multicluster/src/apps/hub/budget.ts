/** A release copies its template for each cluster, outside any ResourceQuota. This bounds what one namespace can have stored that way. */
import type { Subscription } from '../kinds/objects.ts';
import { sum } from '../plan/divide.ts';
import type { SitePlan } from '../plan/rollout.ts';
import type { Problem } from '../plan/schedule.ts';
import { storedBytes } from '../templates/manifest.ts';
import { type Caches, releaseBytes } from './caches.ts';

const namespaceMaxMiB = 256;

/** The problem, if the planned updates would take the namespace over its budget. Releases that await their withdrawal count too. */
export function overBudget(
  caches: Caches,
  { metadata: { namespace = '' } }: Subscription,
  plans: readonly SitePlan[],
): Problem | undefined {
  const deliveries = plans.flatMap((plan) => [...plan.deliveries.values()]);
  const growth = sum(
    deliveries.map(({ update, release }) => (update ? storedBytes(update.template) - releaseBytes(release) : 0)),
  );
  if (growth <= 0) return undefined;
  const used = sum(caches.descriptions.byIndex('tenant', namespace).map(releaseBytes));
  if (used + growth <= namespaceMaxMiB * 2 ** 20) return undefined;
  return {
    reason: 'TooLarge',
    message: `the Subscriptions of a namespace may deploy ${namespaceMaxMiB} MiB, summed over all clusters`,
  };
}
