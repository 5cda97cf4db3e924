/**
 * Distributes endpoints over EndpointSlices. An existing endpoint stays in its slice, new endpoints fill the free space
 * in existing slices, and new slices are created only for the remainder. As a result, a change to one pod rewrites only
 * one slice.
 */
import { type Endpoint, type EndpointPort, type EndpointSlice, deepEqual } from '@flotilla/api';
import type { EndpointGroup } from './endpoints.ts';

export const maxEndpointsPerSlice = 100;

export interface PlacedSlice {
  /** The existing slice to update, or undefined if a new slice must be created. */
  readonly existing: EndpointSlice | undefined;
  readonly ports: readonly EndpointPort[];
  readonly endpoints: readonly Endpoint[];
}

/**
 * Distributes the endpoints of one address family over slices. A slice that would become empty is reused before a new
 * slice is created. A Service without endpoints keeps one empty placeholder slice, which shows clients that the
 * controller has processed the Service.
 */
export function placeAll(groups: readonly EndpointGroup[], existing: readonly EndpointSlice[]): readonly PlacedSlice[] {
  const filled = groups
    .flatMap((group) =>
      place(
        group,
        existing.filter(({ ports }) => deepEqual(ports ?? [], group.ports)),
      ),
    )
    .filter(({ endpoints }) => endpoints.length > 0);
  const unused = existing.filter((slice) => !filled.some((one) => one.existing === slice));
  const placed = filled.length > 0 ? filled : [{ existing: undefined, ports: [], endpoints: [] }];
  return placed.map((one) => ({ ...one, existing: one.existing ?? unused.shift() }));
}

/**
 * Distributes the endpoints of one group over the existing slices, and adds new slices for the endpoints that do not
 * fit.
 * @param existing the Service's slices that have this address family and exactly the group's ports
 */
function place(group: EndpointGroup, existing: readonly EndpointSlice[]): readonly PlacedSlice[] {
  const left = new Map(group.endpoints.map((endpoint) => [identityOf(endpoint), endpoint]));
  const kept = existing.map((slice) => ({ existing: slice, endpoints: takeKnown(slice, left) }));
  const fresh = [...left.values()];
  for (const { endpoints } of kept) endpoints.push(...fresh.splice(0, maxEndpointsPerSlice - endpoints.length));
  const placed: PlacedSlice[] = kept.map(({ existing: slice, endpoints }) => ({
    existing: slice,
    ports: group.ports,
    endpoints,
  }));
  while (fresh.length > 0) {
    placed.push({ existing: undefined, ports: group.ports, endpoints: fresh.splice(0, maxEndpointsPerSlice) });
  }
  return placed;
}

/** Takes out of `left` the endpoints that the slice already contains, and returns them in the slice's order. */
function takeKnown({ endpoints }: EndpointSlice, left: Map<string, Endpoint>): Endpoint[] {
  return endpoints.flatMap((old) => {
    const id = identityOf(old);
    const endpoint = left.get(id);
    left.delete(id);
    return endpoint ? [endpoint] : [];
  });
}

function identityOf({ targetRef, addresses }: Endpoint): string {
  return targetRef?.uid ?? addresses.join();
}
