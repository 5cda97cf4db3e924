/**
 * The endpoints that a Service keeps when its selector is removed. Kubernetes leaves them for ever, so they lead to whichever pod
 * gets such an address next, in any namespace. Here each is removed once its pod no longer has the address.
 */
import { type Endpoint, heldAddresses, pods } from '@flotilla/api';
import { nameKey } from '@flotilla/api-client';
import { shortIpv6 } from '@flotilla/base';
import type { Caches } from '../caches/caches.ts';

/** No selector ties a pod's events to such a Service, so it is checked this often while it has endpoints of pods. */
export const leftoverCheckMs = 1000;

type Referring = Pick<Endpoint, 'targetRef'>;

export function refersToPod({ targetRef }: Referring): boolean {
  return targetRef?.kind === 'Pod';
}

/** Whether an endpoint names a pod that is gone, or that no longer has the address. */
export function isOutdated(caches: Caches, endpoint: Referring, address = ''): boolean {
  if (!refersToPod(endpoint)) return false;
  const { namespace, name = '' } = endpoint.targetRef ?? {};
  const pod = caches.of(pods).get(nameKey({ namespace, name }));
  return !pod || !heldAddresses(pod).includes(shortIpv6(address));
}
