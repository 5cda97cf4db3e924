/** A transport that answers by itself what no invariant of a history is about, because thousands of histories would pay for it. */
import { type KubeObject, configMaps, groupDiscoveryList, pods, replicaSets } from '@flotilla/api';
import type { Transport } from '@flotilla/api-client';

/** Discovery tells only the kinds that histories give to the controllers of all kinds. Fifty more caches would stay empty. */
const discovery = (['core', 'named'] as const).map((part) => groupDiscoveryList([configMaps, pods, replicaSets], part));

/** Events are not stored, and a review of access allows everything. */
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
