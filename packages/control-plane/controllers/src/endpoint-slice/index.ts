/**
 * The EndpointSlice controller. For each Service with a selector, it maintains EndpointSlices that list the selected
 * pods and their readiness.
 */
import {
  type EndpointSlice,
  type Pod,
  type Service,
  controllerReference,
  endpointSlices,
  matchesLabels,
  nodes,
  pods,
  requirementsOfMap,
  sameWhenStored,
  services,
} from '@flotilla/api';
import { isAlreadyExists, keyOf, unlessNotFound } from '@flotilla/api-client';
import type { Caches, Index } from '../caches/caches.ts';
import type { ControllerContext, ControllerDefinition } from '../framework/controller.ts';
import { createOwnWrites } from '../ownership/own-writes.ts';
import { labelValues, selectedPods } from '../pod/indexes.ts';
import { gatheringMs, olderFirst } from '../pod/state.ts';
import { type AddressFamily, endpointGroups, selectsPods } from './endpoints.ts';
import {
  type SliceNamer,
  headlessLabel,
  managedByLabel,
  managedByThisController,
  serviceNameLabel,
  sliceNamer,
} from './metadata.ts';
import { isOutdated, leftoverCheckMs, refersToPod } from './leftovers.ts';
import { type PlacedSlice, maxEndpointsPerSlice, placeAll } from './placement.ts';
import { withTriggerTime } from './trigger-time.ts';

/**
 * Delay in milliseconds before a Service is reconciled again while the cache does not yet show the controller's last
 * write. The retry happens even if no watch event arrives.
 */
const recheckMs = 1000;

const byService: Index<EndpointSlice> = { name: 'service', valuesOf: (slice) => serviceOf(slice) };
/**
 * Indexes each Service by a single label of its selector. One label is enough, because every pod that the Service
 * selects has that label.
 */
const bySelector: Index<Service> = {
  name: 'selector',
  valuesOf: ({ metadata, spec }) => labelValues(metadata.namespace, spec.selector).slice(-1),
};

export const endpointSliceController: ControllerDefinition = {
  name: 'endpointslice-controller',
  serviceAccount: 'endpointslice-controller',
  workers: 16,
  batchesWrites: true,
  reads: [services, pods, nodes, endpointSlices],
  register({ caches, client, enqueueOn }) {
    const resource = client.resource(endpointSlices);
    const written = createOwnWrites();

    const remove = async ({ metadata }: EndpointSlice, signal: AbortSignal): Promise<void> => {
      const { name, namespace, uid = '' } = metadata;
      await unlessNotFound(resource.delete({ name, namespace }, { preconditions: { uid } }, { signal }));
    };
    const write = async (slice: EndpointSlice, signal: AbortSignal): Promise<EndpointSlice> => {
      if (slice.metadata.resourceVersion !== undefined)
        return await resource.update(slice, { signal, metadataOnly: true });
      try {
        return await resource.create(slice, { signal, metadataOnly: true });
      } catch (error) {
        if (!isAlreadyExists(error)) throw error;
        const { name, namespace } = slice.metadata;
        return await resource.get({ name, namespace }, { signal });
      }
    };

    enqueueOn(services, (service) => [keyOf(service)]);
    enqueueServicesOfPods({ caches, enqueueOn });
    enqueueOn(endpointSlices, serviceOf);
    return async (key, signal) => {
      const cache = caches.of(endpointSlices);
      if (!written.areSeen(key, cache.revision)) return { requeueAfterMs: recheckMs };
      const service = caches.of(services).get(key);
      const slices = cache.find(byService, key).filter(isOurs);
      if (!service || service.metadata.deletionTimestamp !== undefined) {
        for (const slice of slices) await remove(slice, signal);
        return undefined;
      }
      if (!selectsPods(service)) {
        for (const slice of slices) {
          const endpoints = slice.endpoints.filter((one) => !isOutdated(caches, one, one.addresses[0]));
          if (endpoints.length < slice.endpoints.length)
            written.wrote(key, await write({ ...slice, endpoints }, signal));
        }
        return slices.some(({ endpoints }) => endpoints.some(refersToPod))
          ? { requeueAfterMs: leftoverCheckMs }
          : undefined;
      }
      const wanted = wantedSlices(caches, service, slices);
      const used = new Set(wanted.map(({ metadata }) => metadata.uid));
      for (const slice of wanted) {
        const old = slices.find(({ metadata }) => metadata.name === slice.metadata.name);
        if (old && sameWhenStored(endpointSlices, old, slice)) continue;
        written.wrote(key, await write(withTriggerTime(slice, { caches, service, slices }), signal));
      }
      for (const slice of slices) if (!used.has(slice.metadata.uid)) await remove(slice, signal);
      return undefined;
    };
  },
};

function isOurs({ metadata }: EndpointSlice): boolean {
  return metadata.labels?.[managedByLabel] === managedByThisController;
}

/**
 * Returns the desired EndpointSlices of a Service. Existing slices are returned with updated content, and new slices
 * have no resourceVersion.
 */
function wantedSlices(caches: Caches, service: Service, slices: readonly EndpointSlice[]): readonly EndpointSlice[] {
  const selector = requirementsOfMap(service.spec.selector);
  const selected = selectedPods(caches, service.metadata.namespace, selector).sort(olderFirst);
  const families = (service.spec.ipFamilies ?? ['IPv4']) as readonly AddressFamily[];
  const nextName = sliceNamer(service, new Set(slices.map(({ metadata }) => metadata.name)));
  return families.flatMap((family) => {
    const groups = endpointGroups({ service, pods: selected, nodeOf: (name) => caches.of(nodes).get(name) }, family);
    const ofFamily = slices.filter(({ addressType }) => addressType === family);
    return placeAll([...groups.values()], ofFamily).map((one) => sliceOf(service, family, one, nextName));
  });
}

function sliceOf(service: Service, family: AddressFamily, placed: PlacedSlice, nextName: SliceNamer): EndpointSlice {
  const { existing, ports, endpoints } = placed;
  const labels = {
    ...service.metadata.labels,
    [serviceNameLabel]: service.metadata.name,
    [managedByLabel]: managedByThisController,
    ...(service.spec.clusterIP === 'None' && { [headlessLabel]: '' }),
  };
  if (existing) return { ...existing, metadata: { ...existing.metadata, labels }, ports, endpoints };
  const name = nextName({ family, ports });
  const ownerReferences = [controllerReference(service)];
  return {
    apiVersion: 'discovery.k8s.io/v1',
    kind: 'EndpointSlice',
    metadata: {
      name,
      generateName: `${service.metadata.name}-`,
      namespace: service.metadata.namespace,
      labels,
      ownerReferences,
    },
    addressType: family,
    ports,
    endpoints,
  };
}

/**
 * Returns the key of the Service named in the slice's `kubernetes.io/service-name` label, or an empty list if the label
 * is missing.
 */
function serviceOf({ metadata }: EndpointSlice): string[] {
  const service = metadata.labels?.[serviceNameLabel];
  return service === undefined ? [] : [`${metadata.namespace}/${service}`];
}

/**
 * Registers a handler that, when a pod changes, queues the Services that select the pod. Pods without an IP address are
 * ignored, because they are not endpoints of any Service.
 */
export function enqueueServicesOfPods({ caches, enqueueOn }: Pick<ControllerContext, 'caches' | 'enqueueOn'>): void {
  const servicesOf = ({ metadata, status }: Pod): readonly string[] =>
    status?.podIP === undefined && status?.podIPs === undefined
      ? []
      : labelValues(metadata.namespace, metadata.labels)
          .flatMap((label) => caches.of(services).find(bySelector, label))
          .filter(({ spec }) => matchesLabels(requirementsOfMap(spec.selector), metadata.labels))
          .map(keyOf);
  const delayMsOf = (key: string): number =>
    gatheringMs(caches.of(endpointSlices).count(byService, key) * maxEndpointsPerSlice);
  enqueueOn(pods, servicesOf, { delayMsOf });
}
