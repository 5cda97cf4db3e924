/** The claims that a pod uses: those that it names, and those that are made for it alone. */
import { type Pod, claimNamesOf } from '@flotilla/api';
import type { Index } from '../caches/caches.ts';

/** Pods by `namespace/name` of the claims that they use. */
export const byClaim: Index<Pod> = {
  name: 'claim',
  valuesOf: (pod) => claimNamesOf(pod).map((name) => `${pod.metadata.namespace}/${name}`),
};
