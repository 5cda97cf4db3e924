/**
 * Publishes the CA of the API server as the one ClusterTrustBundle of the signer `kubernetes.io/kube-apiserver-serving`.
 * The bundle's name contains a hash of the CA, so a new CA gets a new bundle, and the earlier one is then deleted.
 */
import { createHash } from 'node:crypto';
import { type ClusterTrustBundle, clusterTrustBundles } from '@flotilla/api';
import { isAlreadyExists, isInvalid, unlessNotFound } from '@flotilla/api-client';
import { type ControllerDefinition, nothingToDo } from '../framework/controller.ts';

const signerName = 'kubernetes.io/kube-apiserver-serving';
/** How often to check whether the API server has begun to serve ClusterTrustBundles, in milliseconds. */
const notServedRetryMs = 60_000;

export const trustBundlePublisher: ControllerDefinition = {
  name: 'kube-apiserver-serving-clustertrustbundle-publisher-controller',
  serviceAccount: 'kube-apiserver-serving-clustertrustbundle-publisher',
  workers: 1,
  reads: [clusterTrustBundles],
  register({ caches, client, logger, queue, settings: { rootCa: trustBundle }, enqueueOn }) {
    if (trustBundle === undefined) return nothingToDo;
    const hash = createHash('sha256').update(trustBundle).digest('hex').slice(0, 24);
    const name = `${signerName.replace('/', ':')}:${hash}`;
    const spec = { signerName, trustBundle };
    const isOfSigner = (bundle: ClusterTrustBundle): boolean => bundle.spec.signerName === signerName;
    enqueueOn(clusterTrustBundles, (bundle) => (isOfSigner(bundle) ? [name] : []));
    queue.add(name);
    return async (_, signal) => {
      const [cache, bundles] = [caches.of(clusterTrustBundles), client.resource(clusterTrustBundles)];
      if (cache.revision === 0) return { requeueAfterMs: notServedRetryMs };
      const present = cache.get(name);
      try {
        const { apiVersion, kind } = clusterTrustBundles;
        if (!present) await bundles.create({ apiVersion, kind, metadata: { name }, spec }, { signal });
        else if (present.spec.trustBundle !== trustBundle) await bundles.update({ ...present, spec }, { signal });
      } catch (error) {
        // A cluster may trust a serving certificate that is no CA. That can't be a bundle, however often we try.
        if (isInvalid(error)) return logger.warn('the root CA is not a valid trust bundle', { reason: error.message });
        if (!isAlreadyExists(error)) throw error;
      }
      for (const { metadata } of cache.list().filter(isOfSigner))
        if (metadata.name !== name) await unlessNotFound(bundles.delete(metadata, {}, { signal }));
      return undefined;
    };
  },
};
