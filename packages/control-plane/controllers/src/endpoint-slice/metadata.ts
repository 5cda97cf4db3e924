/** Defines the labels of EndpointSlices and generates the names of new slices. */
import { createHash } from 'node:crypto';
import type { EndpointPort, KubeObject } from '@flotilla/api';
import type { AddressFamily } from './endpoints.ts';

/** The label by which clients find the EndpointSlices of a Service. */
export const serviceNameLabel = 'kubernetes.io/service-name';
export const managedByLabel = 'endpointslice.kubernetes.io/managed-by';
export const managedByThisController = 'endpointslice-controller.k8s.io';
export const headlessLabel = 'service.kubernetes.io/headless';

interface Purpose {
  readonly family: AddressFamily;
  readonly ports: readonly EndpointPort[];
}

export type SliceNamer = (purpose: Purpose) => string;

/**
 * Returns a function that generates a unique name for each new EndpointSlice of a Service. A name is the Service's name
 * plus a hash of the slice's address family and ports, so a retried create cannot make a second slice.
 * @param taken names to skip
 */
export function sliceNamer({ metadata }: KubeObject, taken: ReadonlySet<string> = new Set()): SliceNamer {
  const nextOrdinals = new Map<string, number>();
  return ({ family, ports }) => {
    // The hash covers the JSON of [uid, family, ports, ordinal]. The port list can be long, so the first three elements
    // are serialized once, and the loop only appends the ordinal.
    const purpose = JSON.stringify([metadata.uid, family, ports]).slice(0, -1);
    for (let ordinal = nextOrdinals.get(purpose) ?? 0; ; ordinal++) {
      const hash = createHash('sha256').update(`${purpose},${ordinal}]`).digest('hex').slice(0, 10);
      const name = `${metadata.name.slice(0, 52)}-${hash}`;
      if (taken.has(name)) continue;
      nextOrdinals.set(purpose, ordinal + 1);
      return name;
    }
  };
}
