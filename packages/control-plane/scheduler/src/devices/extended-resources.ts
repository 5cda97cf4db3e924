/**
 * Builds the ResourceClaim that the scheduler creates for a pod whose extended resources, such as `example.com/gpu`,
 * come from a DeviceClass on the chosen node.
 */
import { createHash } from 'node:crypto';
import { type Pod, type PodStatus, quantityUnits, type resourceV1 as v1 } from '@flotilla/api';

export type RequestMappings = NonNullable<PodStatus['extendedResourceClaimStatus']>['requestMappings'];

export interface ExtendedRequests {
  readonly requests: readonly v1.DeviceRequest[];
  readonly mappings: RequestMappings;
}

/**
 * Returns the name of a pod's claim for extended resources. It depends only on the pod, so that a later attempt or
 * another leader finds the claim instead of creating a second one.
 */
export function extendedClaimName({ metadata: { name, uid = '' } }: Pod): string {
  const suffix = createHash('sha256').update(uid).digest('hex').slice(0, 8);
  return `${name.slice(0, 35).replace(/[.-]+$/u, '')}-extended-resources-${suffix}`;
}

export function extendedClaim(pod: Pod, { requests }: ExtendedRequests): v1.ResourceClaim {
  const { namespace, name, uid = '' } = pod.metadata;
  return {
    apiVersion: 'resource.k8s.io/v1',
    kind: 'ResourceClaim',
    metadata: {
      namespace,
      name: extendedClaimName(pod),
      annotations: { 'resource.kubernetes.io/extended-resource-claim': 'true' },
      ownerReferences: [{ apiVersion: 'v1', kind: 'Pod', name, uid, controller: true }],
    },
    spec: { devices: { requests } },
  };
}

/**
 * Each container and sidecar gets its own request. An init container borrows the devices of the containers that start
 * after it, and all init containers share one further request for what those lack.
 */
function requestsFor({ spec }: Pod, resourceName: string, deviceClassName: string): ExtendedRequests {
  const { initContainers = [], containers } = spec;
  const askers = [...initContainers, ...containers].flatMap(({ name: containerName, resources, restartPolicy }, at) => {
    const requests = resources?.requests ?? {};
    const count = quantityUnits(requests[resourceName] ?? '0');
    const name = `container-${at}-request-${Object.keys(requests).sort().indexOf(resourceName)}`;
    const isInit = at < initContainers.length && restartPolicy !== 'Always';
    return count === 0 ? [] : [{ containerName, at, name, count, isInit }];
  });
  const lasting = askers.filter(({ isInit }) => !isInit);
  const inits = askers
    .filter(({ isInit }) => isInit)
    .map((init) => {
      let lacking = init.count;
      const borrowed = lasting.filter(({ at, count }) => at > init.at && (lacking -= count) + count > 0);
      return { ...init, count: lacking, borrowed };
    });
  const further = inits
    .filter(({ count }) => count > 0)
    .sort((a, b) => b.count - a.count)
    .slice(0, 1);
  const mapping = (containerName: string, { name }: { readonly name: string }) => ({
    containerName,
    resourceName,
    requestName: name,
  });
  return {
    requests: [...further, ...lasting].map(({ name, count }) => ({
      name,
      exactly: { deviceClassName, allocationMode: 'ExactCount', count },
    })),
    mappings: [
      ...lasting.map((one) => mapping(one.containerName, one)),
      ...inits.flatMap(({ containerName, count, borrowed }) =>
        [...borrowed, ...(count > 0 ? further : [])].map((one) => mapping(containerName, one)),
      ),
    ],
  };
}

/** @param resources pairs of an extended resource and the name of its DeviceClass, sorted by resource */
export function extendedRequests(pod: Pod, resources: readonly (readonly [string, string])[]): ExtendedRequests {
  const parts = resources.map(([resource, deviceClass]) => requestsFor(pod, resource, deviceClass));
  return {
    requests: parts.flatMap(({ requests }) => requests).sort((a, b) => (a.name < b.name ? -1 : 1)),
    mappings: parts.flatMap(({ mappings }) => mappings),
  };
}
