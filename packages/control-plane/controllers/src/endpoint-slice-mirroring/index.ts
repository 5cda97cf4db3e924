/**
 * The EndpointSlice mirroring controller. For a Service without a selector, it copies the Endpoints that a user has
 * written to EndpointSlices, because proxies read only EndpointSlices.
 */
import { isIPv6 } from 'node:net';
import {
  type Endpoint,
  type EndpointAddress,
  type EndpointSlice,
  type EndpointSubset,
  type Endpoints,
  controllerReference,
  endpointSlices,
  endpoints,
  sameWhenStored,
  services,
} from '@flotilla/api';
import { isAlreadyExists, isNamespaceTerminating, keyOf, unlessNotFound } from '@flotilla/api-client';
import type { Index } from '../caches/caches.ts';
import type { AddressFamily } from '../endpoint-slice/endpoints.ts';
import { type SliceNamer, managedByLabel, serviceNameLabel, sliceNamer } from '../endpoint-slice/metadata.ts';
import { triggerTimeAnnotation } from '../endpoint-slice/trigger-time.ts';
import type { ControllerDefinition } from '../framework/controller.ts';

const managedByThisController = 'endpointslicemirroring-controller.k8s.io';
const skipLabel = 'endpointslice.kubernetes.io/skip-mirror';
const leaderAnnotation = 'control-plane.alpha.kubernetes.io/leader';
const notMirrored = new Set(['kubectl.kubernetes.io/last-applied-configuration', triggerTimeAnnotation]);
/** Maximum number of addresses that are mirrored from one subset. Kubernetes has the same limit. */
const maxMirrored = 1000;

const serviceOf = ({ metadata }: EndpointSlice): string[] =>
  metadata.labels?.[managedByLabel] === managedByThisController
    ? [`${metadata.namespace}/${metadata.labels[serviceNameLabel]}`]
    : [];
const mirrorsOf: Index<EndpointSlice> = { name: 'mirrored service', valuesOf: serviceOf };

export const endpointSliceMirroringController: ControllerDefinition = {
  name: 'endpointslice-mirroring-controller',
  serviceAccount: 'endpointslicemirroring-controller',
  workers: 5,
  reads: [endpoints, services, endpointSlices],
  register({ caches, client, enqueueOn }) {
    const resource = client.resource(endpointSlices);
    enqueueOn(endpoints, (object) => [keyOf(object)]);
    enqueueOn(services, (service) => [keyOf(service)]);
    enqueueOn(endpointSlices, serviceOf);
    return async (key, signal) => {
      const written = caches.of(endpoints).get(key);
      const service = caches.of(services).get(key);
      const byHand = service && Object.keys(service.spec.selector ?? {}).length === 0;
      const wanted = written && byHand && mayMirror(written) ? slicesOf(written) : [];
      const mirrors = caches.of(endpointSlices).find(mirrorsOf, key);
      const unwanted = new Map(mirrors.map((slice) => [slice.metadata.name, slice]));
      for (const slice of wanted) {
        const old = unwanted.get(slice.metadata.name);
        unwanted.delete(slice.metadata.name);
        const { labels, annotations } = slice.metadata;
        const current = old ? { ...slice, metadata: { ...old.metadata, labels, annotations } } : slice;
        if (old && sameWhenStored(endpointSlices, current, old)) continue;
        try {
          if (old) await resource.update(current, { signal });
          else await resource.create(current, { signal });
        } catch (error) {
          if (!isAlreadyExists(error) && !isNamespaceTerminating(error)) throw error;
        }
      }
      for (const { metadata } of unwanted.values()) {
        const { name, namespace, uid = '' } = metadata;
        await unlessNotFound(resource.delete({ name, namespace }, { preconditions: { uid } }, { signal }));
      }
    };
  },
};

/**
 * Returns true if the Endpoints object should be mirrored. Endpoints with the leader annotation are skipped: they are
 * legacy leader election locks and have no addresses.
 */
function mayMirror({ metadata }: Endpoints): boolean {
  const { labels = {}, annotations = {}, deletionTimestamp } = metadata;
  return deletionTimestamp === undefined && labels[skipLabel] !== 'true' && annotations[leaderAnnotation] === undefined;
}

function slicesOf(written: Endpoints): readonly EndpointSlice[] {
  const nextName = sliceNamer(written);
  return (written.subsets ?? []).flatMap((subset) =>
    (['IPv4', 'IPv6'] as const).flatMap((family) => {
      const mirrored = endpointsOf(subset, family);
      return mirrored.length === 0 ? [] : [sliceOf(written, { subset, family, mirrored, nextName })];
    }),
  );
}

function endpointsOf(
  { addresses = [], notReadyAddresses = [] }: EndpointSubset,
  family: AddressFamily,
): readonly Endpoint[] {
  const convert =
    (ready: boolean) =>
    ({ ip, hostname, nodeName, targetRef }: EndpointAddress): Endpoint => ({
      addresses: [ip],
      conditions: { ready },
      ...(hostname !== undefined && { hostname }),
      ...(nodeName !== undefined && { nodeName }),
      ...(targetRef && { targetRef }),
    });
  const isOfFamily = ({ ip }: EndpointAddress): boolean => isIPv6(ip) === (family === 'IPv6');
  const ready = addresses.filter(isOfFamily).map(convert(true));
  return [...ready, ...notReadyAddresses.filter(isOfFamily).map(convert(false))].slice(0, maxMirrored);
}

interface Mirrored {
  readonly subset: EndpointSubset;
  readonly family: AddressFamily;
  readonly mirrored: readonly Endpoint[];
  readonly nextName: SliceNamer;
}

function sliceOf(written: Endpoints, { subset, family, mirrored, nextName }: Mirrored): EndpointSlice {
  const ports = (subset.ports ?? []).map(({ name = '', protocol = 'TCP', ...port }) => ({ ...port, name, protocol }));
  const name = nextName({ family, ports });
  const { namespace, labels, annotations = {} } = written.metadata;
  return {
    apiVersion: 'discovery.k8s.io/v1',
    kind: 'EndpointSlice',
    metadata: {
      name,
      generateName: `${written.metadata.name}-`,
      namespace,
      labels: { ...labels, [serviceNameLabel]: written.metadata.name, [managedByLabel]: managedByThisController },
      annotations: Object.fromEntries(Object.entries(annotations).filter(([key]) => !notMirrored.has(key))),
      ownerReferences: [controllerReference(written)],
    },
    addressType: family,
    endpoints: mirrored,
    ports,
  };
}
