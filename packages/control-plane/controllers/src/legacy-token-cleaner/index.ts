/**
 * The legacy ServiceAccount token cleaner. Kubernetes before 1.24 generated a token Secret for each ServiceAccount and
 * listed it in the account's `secrets`. This controller marks such a token as invalid when it has been unused for a
 * year, and deletes it a year later. It keeps Secrets that the account does not list, because they were created
 * manually, and Secrets that a pod uses.
 *
 * An API server that records each use of these tokens in a label announces this feature in a ConfigMap. If that
 * ConfigMap is missing, the controller cleans up nothing, because even a token in daily use would look unused.
 */
import {
  type Secret,
  configMaps,
  formatDate,
  legacyTokenLabels,
  legacyTokenTracking,
  namedObjects,
  pods,
  secrets,
  serviceAccounts,
} from '@flotilla/api';
import { keyOf, unlessNotFound } from '@flotilla/api-client';
import { patchCached } from '../caches/patch-cached.ts';
import type { ControllerContext, ControllerDefinition } from '../framework/controller.ts';
import { serviceAccountKeyOf } from '../service-account-token/index.ts';

const { lastUsed: lastUsedLabel, invalidSince: invalidSinceLabel } = legacyTokenLabels;
const dayMs = 86_400_000;
const periodMs = 365 * dayMs;

export const legacyTokenCleaner: ControllerDefinition = {
  name: 'legacy-serviceaccount-token-cleaner-controller',
  serviceAccount: 'legacy-service-account-token-cleaner',
  workers: 1,
  reads: [secrets, serviceAccounts, pods],
  register(context) {
    const { caches, enqueueOn } = context;
    enqueueOn(secrets, (secret) => (serviceAccountKeyOf(secret) === undefined ? [] : [keyOf(secret)]));
    return async (key, signal) => {
      const secret = caches.of(secrets).get(key);
      if (!secret || serviceAccountKeyOf(secret) === undefined) return undefined;
      // NotFound means that the Secret was deleted, or that the tracking ConfigMap is missing because the API server
      // does not record token use.
      if (isUnused(context, secret)) await unlessNotFound(retire(context, secret, signal));
      return { requeueAfterMs: dayMs };
    };
  },
};

/**
 * Returns true if at least `periodMs` (one year) has passed since the end of the given day. Returns false if `day` is
 * not a valid date.
 */
function isLongAgo(day: string | undefined, nowMs: number): boolean {
  return Date.parse(day ?? '') + dayMs + periodMs <= nowMs;
}

function isUnused({ caches, clock }: ControllerContext, secret: Secret): boolean {
  const { name, namespace, labels, creationTimestamp, deletionTimestamp } = secret.metadata;
  if (deletionTimestamp !== undefined) return false;
  if (!isLongAgo(labels?.[lastUsedLabel] ?? creationTimestamp, clock.wallMs())) return false;
  const account = caches.of(serviceAccounts).get(serviceAccountKeyOf(secret) ?? '');
  if (account?.secrets?.some((listed) => listed.name === name) !== true) return false;
  const neighbors = caches.of(pods).inNamespace(namespace);
  return !neighbors.some((pod) => namedObjects(pod).secrets.has(name));
}

/**
 * Marks an unused token as invalid, or deletes it if it has been invalid for a year. Both writes apply only to the
 * version of the Secret that was checked, because the token may have been used in the meantime.
 */
async function retire({ client, clock }: ControllerContext, secret: Secret, signal: AbortSignal): Promise<void> {
  const nowMs = clock.wallMs();
  const { data } = await client.resource(configMaps).get(legacyTokenTracking, { signal });
  if (!isLongAgo(data?.['since'], nowMs)) return;
  const { name, namespace, labels, uid = '', resourceVersion } = secret.metadata;
  const invalidSince = labels?.[invalidSinceLabel] ?? '';
  const resource = client.resource(secrets);
  if (Number.isNaN(Date.parse(invalidSince))) {
    await patchCached(
      resource,
      secret,
      { metadata: { labels: { [invalidSinceLabel]: formatDate(nowMs) } } },
      { signal },
    );
  } else if (isLongAgo(invalidSince, nowMs)) {
    await resource.delete({ name, namespace }, { preconditions: { uid, resourceVersion } }, { signal });
  }
}
