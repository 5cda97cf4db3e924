import { controllerReference, generationChanged, mergeConditions, runController, secrets } from 'flotilla/client';
import type { ControllerOptions } from 'flotilla/client';
import { buckets } from './bucket.js';

/** The storage provider's API. Both calls are idempotent. */
export interface Provider {
  ensureBucket(id: string, quotaGiB: number, signal: AbortSignal): Promise<{ url: string }>;
  deleteBucket(id: string, signal: AbortSignal): Promise<void>;
}

export function runOperator(provider: Provider, options: Partial<ControllerOptions> = {}): Promise<void> {
  return runController({
    ...options,
    name: 'buckets',
    kind: buckets,
    filter: generationChanged,
    owns: [{ kind: secrets, labelSelector: 'managed-by=buckets' }],
    finalizer: 'example.com/bucket',

    async reconcile(bucket, { client, signal }) {
      const { namespace, name, uid } = bucket.metadata;
      const setReady = (status: 'True' | 'False', reason: string, message = '') => {
        const conditions = mergeConditions(bucket, { type: 'Ready', status, reason, message });
        return client.resource(buckets).updateStatus({ ...bucket, status: { conditions } });
      };
      try {
        // The ID comes from the uid, so a retry after a crash finds the same bucket.
        const { url } = await provider.ensureBucket(`bucket-${uid}`, bucket.spec.quotaGiB, signal);
        const ownerReferences = [controllerReference(bucket)];
        const metadata = { namespace, name: `${name}-bucket`, labels: { 'managed-by': 'buckets' }, ownerReferences };
        const secret = { apiVersion: 'v1', kind: 'Secret', metadata, data: { url: btoa(url) } };
        await client.resource(secrets).apply(secret, { force: true });
      } catch (error) {
        await setReady('False', 'ProvisioningFailed', String(error));
        throw error;
      }
      await setReady('True', 'Provisioned');
      // No watch reports changes at the provider, so check again later.
      return { requeueAfterMs: 600_000 };
    },

    async finalize(bucket, { signal }) {
      await provider.deleteBucket(`bucket-${bucket.metadata.uid}`, signal);
    },
  });
}
