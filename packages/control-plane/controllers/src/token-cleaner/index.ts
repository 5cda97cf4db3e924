/** Deletes expired bootstrap tokens and expired server tokens. A server token lets a machine join the control plane. */
import { type Secret, parseBootstrapToken, secrets, parseServerToken } from '@flotilla/api';
import { isConflict, isNotFound, keyOf } from '@flotilla/api-client';
import type { ControllerDefinition } from '../framework/controller.ts';

function endMsOf(secret: Secret): number {
  const token =
    secret.metadata.namespace === 'kube-system' ? (parseBootstrapToken(secret) ?? parseServerToken(secret)) : undefined;
  return token?.endMs ?? Infinity;
}

export const tokenCleaner: ControllerDefinition = {
  name: 'token-cleaner-controller',
  serviceAccount: 'token-cleaner',
  isOffByDefault: true,
  workers: 1,
  reads: [secrets],
  register({ caches, client, clock, enqueueOn }) {
    enqueueOn(secrets, (secret) => (endMsOf(secret) < Infinity ? [keyOf(secret)] : []));
    return async (key, signal) => {
      const secret = caches.of(secrets).get(key);
      const leftMs = secret ? endMsOf(secret) - clock.wallMs() : Infinity;
      if (!secret || leftMs === Infinity) return undefined;
      if (leftMs > 0) return { requeueAfterMs: leftMs };
      // The resourceVersion precondition prevents deleting a token whose expiration was extended after it was cached.
      const { uid = '', resourceVersion } = secret.metadata;
      try {
        await client.resource(secrets).delete(secret.metadata, { preconditions: { uid, resourceVersion } }, { signal });
      } catch (error) {
        // These errors are expected: another client deleted or changed the Secret first.
        if (!isNotFound(error) && !isConflict(error)) throw error;
      }
      return undefined;
    };
  },
};
