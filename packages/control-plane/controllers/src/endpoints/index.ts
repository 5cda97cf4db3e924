/**
 * The Endpoints controller. It maintains the legacy Endpoints object, which lists all pods of a Service in one object.
 * Only older clients need it, because proxies use EndpointSlices.
 */
import {
  type Endpoint,
  type EndpointAddress,
  type EndpointSubset,
  type Endpoints,
  type Service,
  endpointSlices,
  endpoints,
  nodes,
  pods,
  requirementsOfMap,
  sameWhenStored,
  services,
} from '@flotilla/api';
import { isAlreadyExists, isNamespaceTerminating, isNotFound, keyOf } from '@flotilla/api-client';
import type { Caches } from '../caches/caches.ts';
import { type EndpointGroup, endpointGroups, selectsPods } from '../endpoint-slice/endpoints.ts';
import { enqueueServicesOfPods } from '../endpoint-slice/index.ts';
import { isOutdated, leftoverCheckMs, refersToPod } from '../endpoint-slice/leftovers.ts';
import { headlessLabel } from '../endpoint-slice/metadata.ts';
import type { ControllerDefinition } from '../framework/controller.ts';
import { createOwnWrites } from '../ownership/own-writes.ts';
import { selectedPods } from '../pod/indexes.ts';

export const managedByLabel = 'endpoints.kubernetes.io/managed-by';
const managedByThisController = 'endpoint-controller';
const overCapacityAnnotation = 'endpoints.kubernetes.io/over-capacity';
const maxAddresses = 1000;
/**
 * Delay in milliseconds before a Service is reconciled again while the cache does not yet show the controller's last
 * write. The retry happens even if no watch event arrives.
 */
const recheckMs = 1000;

export const endpointsController: ControllerDefinition = {
  name: 'endpoints-controller',
  serviceAccount: 'endpoint-controller',
  workers: 16,
  batchesWrites: true,
  reads: [services, pods, nodes, endpoints, endpointSlices],
  register({ caches, client, enqueueOn }) {
    const resource = client.resource(endpoints);
    const written = createOwnWrites();
    /**
     * The Endpoints objects whose Service was deleted, by key. The controller deletes these objects, but not
     * user-written Endpoints that never had a Service.
     */
    const abandoned = new Map<string, Endpoints>();
    enqueueOn(services, (service, change) => {
      const key = keyOf(service);
      const left = change === 'deleted' ? caches.of(endpoints).get(key) : undefined;
      if (left) abandoned.set(key, left);
      else abandoned.delete(key);
      return [key];
    });
    enqueueServicesOfPods({ caches, enqueueOn });
    enqueueOn(endpoints, (object, change) => (change === 'outdated' ? [] : [keyOf(object)]));
    return async (key, signal) => {
      // Wait until the cache shows the controller's last write, because an update based on a stale version would fail
      // with a conflict.
      if (!written.areSeen(key, caches.of(endpoints).revision)) return { requeueAfterMs: recheckMs };
      const service = caches.of(services).get(key);
      const known = caches.of(endpoints).get(key);
      const isOurs = known?.metadata.labels?.[managedByLabel] === managedByThisController;
      if (!service || service.metadata.deletionTimestamp !== undefined) {
        if (known && (isOurs || abandoned.get(key)?.metadata.uid === known.metadata.uid)) {
          const { name, namespace, uid = '' } = known.metadata;
          await resource.delete({ name, namespace }, { preconditions: { uid } }, { signal }).catch(undefinedIfGone);
        }
        abandoned.delete(key);
        return undefined;
      }
      if (!selectsPods(service)) {
        const listed = addressesIn(known?.subsets);
        if (!known || !isOurs || !listed.some(refersToPod)) return undefined;
        const subsets = withoutOutdated(caches, known.subsets);
        if (addressesIn(subsets).length < listed.length)
          written.wrote(key, await resource.update({ ...known, subsets }, { signal, metadataOnly: true }));
        return { requeueAfterMs: leftoverCheckMs };
      }
      const wanted = endpointsOf(caches, service, known);
      if (known && sameWhenStored(endpoints, wanted, known)) return undefined;
      try {
        written.wrote(key, await resource[known ? 'update' : 'create'](wanted, { signal, metadataOnly: true }));
      } catch (error) {
        // If the object exists but is not in the cache yet, its event will queue the key again.
        if (!isAlreadyExists(error) && !isNamespaceTerminating(error)) throw error;
      }
      return undefined;
    };
  },
};

function addressesIn(subsets: readonly EndpointSubset[] = []): readonly EndpointAddress[] {
  return subsets.flatMap(({ addresses = [], notReadyAddresses = [] }) => [...addresses, ...notReadyAddresses]);
}

function withoutOutdated(caches: Caches, subsets: readonly EndpointSubset[] = []): readonly EndpointSubset[] {
  const current = (addresses: readonly EndpointAddress[] = []) =>
    addresses.filter((one) => !isOutdated(caches, one, one.ip));
  return subsets
    .map((one) => ({ ...one, addresses: current(one.addresses), notReadyAddresses: current(one.notReadyAddresses) }))
    .filter((subset) => addressesIn([subset]).length > 0);
}

function undefinedIfGone(error: unknown): undefined {
  if (!isNotFound(error)) throw error;
}

function endpointsOf(caches: Caches, service: Service, known: Endpoints | undefined): Endpoints {
  const { name, namespace, labels } = service.metadata;
  const selector = requirementsOfMap(service.spec.selector);
  const selected = selectedPods(caches, namespace, selector);
  const family = service.spec.ipFamilies?.[0] === 'IPv6' ? 'IPv6' : 'IPv4';
  const groups = endpointGroups({ service, pods: selected, nodeOf: (node) => caches.of(nodes).get(node) }, family);
  const all = subsetsOf(service, [...groups.values()]);
  let left = maxAddresses;
  const take = (some: readonly Endpoint[], isReady: boolean): EndpointAddress[] => {
    const taken = some
      .filter(({ conditions }) => (conditions?.ready === true) === isReady)
      .map(addressOf)
      .sort((a, b) => (a.ip < b.ip ? -1 : 1))
      .slice(0, left);
    left -= taken.length;
    return taken;
  };
  // Ready addresses are taken first, so that unready addresses are the first to be dropped when `maxAddresses` is
  // exceeded.
  const subsets = all
    .map((subset) => ({ ...subset, addresses: take(subset.members, true) }))
    .map(({ ports, members, addresses }): EndpointSubset => {
      const notReadyAddresses = take(members, false);
      return {
        ...(addresses.length > 0 && { addresses }),
        ...(notReadyAddresses.length > 0 && { notReadyAddresses }),
        ...(ports.length > 0 && { ports }),
      };
    })
    .filter(({ addresses, notReadyAddresses }) => addresses ?? notReadyAddresses);
  const count = all.reduce((sum, { members }) => sum + members.length, 0);
  const { [overCapacityAnnotation]: _, ...annotations } = known?.metadata.annotations ?? {};
  return {
    apiVersion: 'v1',
    kind: 'Endpoints',
    metadata: {
      ...(known?.metadata ?? { name, namespace }),
      labels: {
        ...labels,
        [managedByLabel]: managedByThisController,
        ...(service.spec.clusterIP === 'None' && { [headlessLabel]: '' }),
      },
      annotations: count > maxAddresses ? { ...annotations, [overCapacityAnnotation]: 'truncated' } : annotations,
    },
    ...(subsets.length > 0 && { subsets }),
  };
}

interface Subset {
  readonly ports: NonNullable<EndpointSubset['ports']>;
  readonly members: readonly Endpoint[];
}

/**
 * Builds the subsets of an Endpoints object. Each port is in exactly one subset, together with the other ports that the
 * same set of pods serves. For example, if pod A has the ports 80 and 90, and pod B has 81 and 90, the subsets are 80:
 * A, 81: B, and 90: A and B.
 */
function subsetsOf({ spec }: Service, groups: readonly EndpointGroup[]): readonly Subset[] {
  const keepsUnready = spec.publishNotReadyAddresses === true;
  const served = groups
    .map(({ ports, endpoints: all }) => ({
      ports: ports.map(({ name = '', port, ...rest }) => ({ ...rest, port, ...(name !== '' && { name }) })),
      members: all.filter(({ conditions }) => keepsUnready || conditions?.terminating !== true),
    }))
    .filter(({ members }) => members.length > 0);
  // Only a headless Service may have no ports at all.
  if (!spec.ports?.length) return served;
  type Port = Subset['ports'][number];
  const ports = new Map<string, { readonly port: Port; readonly groupIndexes: number[] }>();
  for (const [index, group] of served.entries()) {
    for (const port of group.ports) {
      const key = JSON.stringify(port);
      const known = ports.get(key) ?? { port, groupIndexes: [] };
      ports.set(key, known);
      known.groupIndexes.push(index);
    }
  }
  const subsets = new Map<string, Subset & { readonly ports: Port[] }>();
  for (const [, { port, groupIndexes }] of [...ports].sort(([a], [b]) => (a < b ? -1 : 1))) {
    const key = groupIndexes.join();
    const subset = subsets.get(key) ?? {
      ports: [] as Port[],
      members: groupIndexes.flatMap((index) => served[index]?.members ?? []),
    };
    subsets.set(key, subset);
    subset.ports.push(port);
  }
  return [...subsets.values()];
}

function addressOf({ addresses: [ip = ''], hostname, nodeName, targetRef }: Endpoint): EndpointAddress {
  return {
    ip,
    ...(hostname !== undefined && { hostname }),
    ...(nodeName !== undefined && { nodeName }),
    ...(targetRef && { targetRef }),
  };
}
