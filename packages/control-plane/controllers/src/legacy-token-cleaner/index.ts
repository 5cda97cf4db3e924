/**
 * Kubernetes before 1.24 made a Secret with a token for each service account, and listed it in the account's `secrets`. Such a token
 * is marked invalid when nobody has used it for a year, and is deleted a year after that. Secrets that the account does not list were
 * made by hand, and stay. So do those that a pod uses.
 *
 * An API server that notes each use of such a token in a label says so in a ConfigMap. Without that ConfigMap nothing is cleaned,
 * because a token in daily use would look unused.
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
import { isNotFound, keyOf } from '@flotilla/api-client';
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
      try {
        if (isUnused(context, secret)) await retire(context, secret, signal);
      } catch (error) {
        // The Secret is gone, or the API server notes no uses.
        if (!isNotFound(error)) throw error;
      }
      return { requeueAfterMs: dayMs };
    };
  },
};

/** Whether that day ended a whole period ago. False for a text that is no day. */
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

/** Both writes apply only to the version that was checked: the token may have been used since. */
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
