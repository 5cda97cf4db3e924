/**
 * This file limits the total size of the releases (Descriptions and HelmReleases) that the Subscriptions of one
 * namespace create. The limit is needed because each object to deploy is copied into one release per cluster, and no
 * ResourceQuota covers those copies.
 */
import type { Subscription } from '../kinds/objects.ts';
import { sum } from '../plan/divide.ts';
import type { SitePlan } from '../plan/rollout.ts';
import type { Problem } from '../plan/schedule.ts';
import { storedBytes } from '../templates/manifest.ts';
import { type Caches, releaseBytes } from './caches.ts';

const namespaceMaxMiB = 256;

/**
 * Returns a problem if the planned updates would make the total size of a namespace's releases exceed
 * `namespaceMaxMiB`, and otherwise undefined. Releases that are still being withdrawn count toward the limit.
 */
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
