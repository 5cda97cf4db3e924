/**
 * A transport that answers requests locally if no invariant depends on them, to speed up the thousands of randomized
 * histories.
 */
import { type KubeObject, configMaps, groupDiscoveryList, pods, replicaSets } from '@flotilla/api';
import type { Transport } from '@flotilla/api-client';

/**
 * A reduced discovery document that lists only the three resources which these tests need. Some controllers watch every
 * discovered resource, so full discovery would start about fifty more caches, which would stay empty.
 */
const discovery = (['core', 'named'] as const).map((part) => groupDiscoveryList([configMaps, pods, replicaSets], part));

/** Wraps a transport so that discovery is reduced, Events are discarded, and every SubjectAccessReview is allowed. */
export function leanTransport(transport: Transport): Transport {
  return {
    ...transport,
    discover: () => Promise.resolve(discovery),
    create(ref, body, options) {
      if (ref.resource === 'events') return Promise.resolve(body);
      if (ref.resource !== 'subjectaccessreviews') return transport.create(ref, body, options);
      return Promise.resolve({ ...(body as KubeObject), status: { allowed: true } });
    },
    patch(ref, patch, options) {
      if (ref.resource === 'events') return Promise.resolve({ metadata: { name: ref.name } });
      return transport.patch(ref, patch, options);
    },
  };
}
