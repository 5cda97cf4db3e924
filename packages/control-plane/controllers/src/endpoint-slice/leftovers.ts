/**
 * Detects stale endpoints of a Service whose selector was removed. Kubernetes never removes such endpoints, so they
 * route traffic to whichever pod gets the address next, in any namespace. Flotilla removes each of them as soon as its
 * pod no longer has the address.
 */
import { type Endpoint, heldAddresses, pods } from '@flotilla/api';
import { nameKey } from '@flotilla/api-client';
import { shortIpv6 } from '@flotilla/base';
import type { Caches } from '../caches/caches.ts';

/**
 * Interval in milliseconds for checking a Service that has no selector but still has endpoints that refer to pods.
 * Polling is needed because, without a selector, pod events do not queue the Service.
 */
export const leftoverCheckMs = 1000;

type Referring = Pick<Endpoint, 'targetRef'>;

export function refersToPod({ targetRef }: Referring): boolean {
  return targetRef?.kind === 'Pod';
}

/** Returns true if the endpoint refers to a pod that no longer exists or no longer has the given address. */
export function isOutdated(caches: Caches, endpoint: Referring, address = ''): boolean {
  if (!refersToPod(endpoint)) return false;
  const { namespace, name = '' } = endpoint.targetRef ?? {};
  const pod = caches.of(pods).get(nameKey({ namespace, name }));
  return !pod || !heldAddresses(pod).includes(shortIpv6(address));
}
