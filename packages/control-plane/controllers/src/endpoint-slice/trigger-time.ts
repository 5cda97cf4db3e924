/**
 * Sets the `last-change-trigger-time` annotation on EndpointSlices. Proxies use it to measure how long a change to a
 * pod or a Service takes to reach them.
 */
import { type Endpoint, type EndpointSlice, type Service, findCondition, pods } from '@flotilla/api';
import { nameKey } from '@flotilla/api-client';
import type { Caches } from '../caches/caches.ts';

export const triggerTimeAnnotation = 'endpoints.kubernetes.io/last-change-trigger-time';

interface Before {
  readonly caches: Caches;
  readonly service: Service;
  /** All slices of the Service before the change. */
  readonly slices: readonly EndpointSlice[];
}

/**
 * Returns the slice with its trigger time annotation updated. For a Service's first slices, the time is the Service's
 * creation time. Otherwise it is the earliest pod readiness transition that this update adds to the slice. If there is
 * no such transition, the annotation is removed.
 */
export function withTriggerTime(slice: EndpointSlice, { caches, service, slices }: Before): EndpointSlice {
  const stateOf = ({ targetRef, conditions }: Endpoint): string => `${targetRef?.uid} ${conditions?.serving}`;
  const old = slices.find(({ metadata }) => metadata.name === slice.metadata.name);
  const known = new Set(old?.endpoints.map(stateOf));
  const transitions = slice.endpoints
    .filter((endpoint) => !known.has(stateOf(endpoint)))
    .flatMap(({ targetRef: { namespace, name = '' } = {} }) => caches.of(pods).get(nameKey({ namespace, name })) ?? [])
    .flatMap((pod) => findCondition(pod, 'Ready')?.lastTransitionTime ?? []);
  const time = slices.length === 0 ? service.metadata.creationTimestamp : transitions.sort()[0];
  const { [triggerTimeAnnotation]: _, ...others } = slice.metadata.annotations ?? {};
  const annotations = { ...others, ...(time !== undefined && { [triggerTimeAnnotation]: time }) };
  return { ...slice, metadata: { ...slice.metadata, annotations } };
}
