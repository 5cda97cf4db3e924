/**
 * A transport that speeds up the thousands of randomized history tests. If none of the tests' invariants depends on a
 * request, the transport answers it without calling the API server.
 */
import { type KubeObject, configMaps, groupDiscoveryList, pods, replicaSets } from '@flotilla/api';
import type { Transport } from '@flotilla/api-client';

/**
 * A reduced discovery document that lists only the three resources which these tests need. Some controllers watch every
 * discovered resource, so full discovery would start about fifty more caches, which would stay empty.
 */
const discovery = (['core', 'named'] as const).map((part) => groupDiscoveryList([configMaps, pods, replicaSets], part));

/**
 * Wraps a transport so that API discovery lists only three resources, Events are discarded, and every
 * SubjectAccessReview is allowed.
 */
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
