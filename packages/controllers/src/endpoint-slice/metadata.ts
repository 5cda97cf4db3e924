/** The labels and names of EndpointSlices. */
import { createHash } from 'node:crypto';
import type { EndpointPort, KubeObject } from '@flotilla/api';
import type { AddressFamily } from './endpoints.ts';

/** The labels by which others find the slices of a service. */
export const serviceNameLabel = 'kubernetes.io/service-name';
export const managedByLabel = 'endpointslice.kubernetes.io/managed-by';
export const managedByThisController = 'endpointslice-controller.k8s.io';
export const headlessLabel = 'service.kubernetes.io/headless';

interface Purpose {
  readonly family: AddressFamily;
  readonly ports: readonly EndpointPort[];
}

/**
 * The Service's name plus a hash of the slice's family and ports, so a retried create cannot make a second slice.
 * @param taken names to skip
 */
export function sliceName({ metadata }: KubeObject, purpose: Purpose, taken: ReadonlySet<string>): string {
  for (let ordinal = 0; ; ordinal++) {
    const text = JSON.stringify([metadata.uid, purpose.family, purpose.ports, ordinal]);
    const hash = createHash('sha256').update(text).digest('hex').slice(0, 10);
    const name = `${metadata.name.slice(0, 52)}-${hash}`;
    if (!taken.has(name)) return name;
  }
}
