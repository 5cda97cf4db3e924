/**
 * Indexes pods by the PersistentVolumeClaims that they use: the claims that they name, and those generated for their
 * ephemeral volumes.
 */
import { type Pod, claimNamesOf } from '@flotilla/api';
import type { Index } from '../caches/caches.ts';

/** Indexes pods by the `namespace/name` of each PersistentVolumeClaim that they use. */
export const byClaim: Index<Pod> = {
  name: 'claim',
  valuesOf: (pod) => claimNamesOf(pod).map((name) => `${pod.metadata.namespace}/${name}`),
};
