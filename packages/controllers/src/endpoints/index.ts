/** Endpoints: the older list of a service's pods, in one object. It is kept for old clients; proxies use slices. */
import {
  type Endpoint,
  type EndpointAddress,
  type EndpointSubset,
  type Endpoints,
  type Service,
  endpoints,
  nodes,
  pods,
  requirementsOfMap,
  sameWhenStored,
  services,
} from '@flotilla/api';
import { isAlreadyExists, isNamespaceTerminating, isNotFound, keyOf } from '@flotilla/api-client';
import type { Caches } from '../caches/caches.ts';
import { endpointGroups, selectsPods } from '../endpoint-slice/endpoints.ts';
import { servicesOf } from '../endpoint-slice/index.ts';
import { headlessLabel } from '../endpoint-slice/metadata.ts';
import type { ControllerDefinition } from '../framework/controller.ts';
import { selectedPods } from '../pod/indexes.ts';

export const managedByLabel = 'endpoints.kubernetes.io/managed-by';
const managedByThisController = 'endpoint-controller';
const overCapacityAnnotation = 'endpoints.kubernetes.io/over-capacity';
const maxAddresses = 1000;

export const endpointsController: ControllerDefinition = {
  name: 'endpoints-controller',
  workers: 5,
  reads: [services, pods, nodes, endpoints],
  register({ caches, client, enqueueOn }) {
    const resource = client.resource(endpoints);
    /** The Endpoints that deleted Services left behind. Handwritten ones that never had a Service stay. */
    const abandoned = new Map<string, Endpoints>();
    enqueueOn(services, (service, change) => {
      const key = keyOf(service);
      const left = change === 'deleted' ? caches.of(endpoints).get(key) : undefined;
      if (left) abandoned.set(key, left);
      else abandoned.delete(key);
      return [key];
    });
    enqueueOn(pods, servicesOf(caches));
    enqueueOn(endpoints, (object, change) => (change === 'outdated' ? [] : [keyOf(object)]));
    return async (key, signal) => {
      const service = caches.of(services).get(key);
      const known = caches.of(endpoints).get(key);
      const isOurs = known?.metadata.labels?.[managedByLabel] === managedByThisController;
      if (!service || service.metadata.deletionTimestamp !== undefined) {
        if (known && (isOurs || abandoned.get(key)?.metadata.uid === known.metadata.uid)) {
          const { name, namespace, uid = '' } = known.metadata;
          await resource.delete({ name, namespace }, { preconditions: { uid } }, { signal }).catch(undefinedIfGone);
        }
        abandoned.delete(key);
        return;
      }
      if (!selectsPods(service)) return;
      const wanted = endpointsOf(caches, service, known);
      if (known && sameWhenStored(endpoints, wanted, known)) return;
      try {
        if (known) await resource.update(wanted, { signal });
        else await resource.create(wanted, { signal });
      } catch (error) {
        // If the object exists but is not in the cache yet, its event will queue the key again.
        if (!isAlreadyExists(error) && !isNamespaceTerminating(error)) throw error;
      }
    };
  },
};

function undefinedIfGone(error: unknown): undefined {
  if (!isNotFound(error)) throw error;
}

function endpointsOf(caches: Caches, service: Service, known: Endpoints | undefined): Endpoints {
  const { name, namespace, labels } = service.metadata;
  const selector = requirementsOfMap(service.spec.selector);
  const selected = selectedPods(caches, namespace, selector);
  const family = service.spec.ipFamilies?.[0] === 'IPv6' ? 'IPv6' : 'IPv4';
  const groups = endpointGroups({ service, pods: selected, nodeOf: (node) => caches.of(nodes).get(node) }, family);
  const keepsUnready = service.spec.publishNotReadyAddresses === true;
  let left = maxAddresses;
  const take = (all: readonly Endpoint[]): EndpointAddress[] => {
    const taken = all
      .map(addressOf)
      .sort((a, b) => (a.ip < b.ip ? -1 : 1))
      .slice(0, left);
    left -= taken.length;
    return taken;
  };
  const subsets = [...groups.values()]
    .map((group) => ({
      ...group,
      endpoints: group.endpoints.filter(({ conditions }) => keepsUnready || conditions?.terminating !== true),
    }))
    // A pod with none of the named target ports is left out. Only a headless Service may have no ports at all.
    .filter((group) => group.endpoints.length > 0 && (group.ports.length > 0 || !service.spec.ports?.length))
    .sort((a, b) => (JSON.stringify(a.ports) < JSON.stringify(b.ports) ? -1 : 1))
    .map((group): EndpointSubset => {
      const addresses = take(group.endpoints.filter(({ conditions }) => conditions?.ready === true));
      const notReadyAddresses = take(group.endpoints.filter(({ conditions }) => conditions?.ready !== true));
      const ports = group.ports.map(({ name: port = '', port: number, ...rest }) => ({
        ...rest,
        port: number,
        ...(port !== '' && { name: port }),
      }));
      return {
        ...(addresses.length > 0 && { addresses }),
        ...(notReadyAddresses.length > 0 && { notReadyAddresses }),
        ...(ports.length > 0 && { ports }),
      };
    });
  const count = [...groups.values()].reduce((sum, group) => sum + group.endpoints.length, 0);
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

function addressOf({ addresses: [ip = ''], hostname, nodeName, targetRef }: Endpoint): EndpointAddress {
  return {
    ip,
    ...(hostname !== undefined && { hostname }),
    ...(nodeName !== undefined && { nodeName }),
    ...(targetRef && { targetRef }),
  };
}
