/**
 * Gives each service of type LoadBalancer a load balancer of the cloud provider, and writes its addresses into the service's status.
 * Services get no finalizer. Instead the provider's list shows the load balancers whose services were deleted while no controller ran.
 * While the administrator has switched the load balancers off, the controller only withdraws the addresses that it has given.
 */
import {
  type EndpointSlice,
  type Node,
  type Service,
  addressSettings,
  configMaps,
  type coreV1,
  deepEqual,
  endpointSlices,
  findCondition,
  internalAddressOf,
  isTerminating,
  nodes,
  parseAddressSettings,
  publicAddressesOf,
  services,
} from '@flotilla/api';
import { keyOf, nameKey } from '@flotilla/api-client';
import { errorMessageOf } from '@flotilla/base';
import type { Index } from '../caches/caches.ts';
import type { LoadBalancers } from '../cloud/provider.ts';
import { type ControllerContext, type ControllerDefinition, nothingToDo } from '../framework/controller.ts';

/** The time until a service that got no load balancer, or whose addresses may change, is tried again. */
const retryMs = 10_000;
/** The key that stands for all load balancers. */
const everyBalancer = '*';
const settingsKey = nameKey(addressSettings);
const excludedLabel = 'node.kubernetes.io/exclude-from-external-load-balancers';
const byType: Index<Service> = { name: 'type', valuesOf: ({ spec }) => [spec.type ?? ''] };
const byService: Index<EndpointSlice> = {
  name: 'load balancer',
  valuesOf: ({ metadata }) => [`${metadata.namespace}/${metadata.labels?.['kubernetes.io/service-name']}`],
};

export const loadBalancerController: ControllerDefinition = {
  name: 'service-lb-controller',
  eventSource: 'service-controller',
  serviceAccount: 'service-controller',
  // The provider's interface guarantees one call at a time.
  workers: 1,
  reads: [services, nodes, endpointSlices, configMaps],
  register(context) {
    const { caches, settings, queue, enqueueOn, atEnd } = context;
    const balancers = settings.cloud?.loadBalancers?.({
      services: () => caches.of(services).list(),
      slicesOf: (service) => caches.of(endpointSlices).find(byService, keyOf(service)),
    });
    if (!balancers) return nothingToDo;
    const lookAtAll = (): void => queue.add(everyBalancer);
    const isSwitchedOff = (): boolean =>
      balancers.ownsStatus !== undefined &&
      parseAddressSettings(caches.of(configMaps).get(settingsKey)).areLoadBalancersOff;
    const updated = (old: Node, node: Node): void => {
      if (!deepEqual(backendOf(old), backendOf(node))) lookAtAll();
    };
    enqueueOn(services, (service) => (needsBalancer(service) ? [keyOf(service)] : []));
    enqueueOn(endpointSlices, (slice) =>
      byService.valuesOf(slice).filter((key) => caches.of(services).get(key)?.spec.externalTrafficPolicy === 'Local'),
    );
    enqueueOn(configMaps, (map) => (keyOf(map) === settingsKey ? [everyBalancer] : []));
    atEnd(caches.of(nodes).onChange({ added: lookAtAll, updated, deleted: lookAtAll }));
    lookAtAll();

    return async (key, signal) => {
      if (key === everyBalancer) {
        const wanted = caches.of(services).find(byType, 'LoadBalancer').filter(needsBalancer).map(keyOf);
        for (const one of [...wanted, ...(await balancers.list(signal))]) queue.add(one);
        return undefined;
      }
      const service = caches.of(services).get(key);
      // The API server itself clears the status of a service that changes its type.
      if (!service || !needsBalancer(service)) return await balancers.remove(key, signal);
      if (isSwitchedOff()) return await withdraw(context, balancers, service, signal);
      const isEnsured = await ensure(context, balancers, service, signal);
      return isEnsured && balancers.needsResync?.(service) !== true ? undefined : { requeueAfterMs: retryMs };
    };
  },
};

/** @returns whether the service has its load balancer. If not, an event says why. */
async function ensure(
  { caches, client, recorder }: ControllerContext,
  balancers: LoadBalancers,
  service: Service,
  signal: AbortSignal,
): Promise<boolean> {
  const backends = caches.of(nodes).list().filter(isBackend);
  const ingress = await balancers.ensure(service, backends, signal).catch((error: unknown) => {
    signal.throwIfAborted();
    recorder.record(service, { type: 'Warning', reason: 'SyncLoadBalancerFailed', message: errorMessageOf(error) });
  });
  const next = ingress ?? withoutDroppedPorts(service);
  if (deepEqual(next, service.status?.loadBalancer?.ingress ?? [])) return ingress !== undefined;
  const status = { ...service.status, loadBalancer: { ingress: next } };
  await client.resource(services).updateStatus({ ...service, status }, { signal });
  if (!ingress) return false;
  recorder.record(service, { type: 'Normal', reason: 'EnsuredLoadBalancer', message: 'Ensured load balancer' });
  return true;
}

/** Removes the service's load balancer, and leaves a status that another controller has written as it is. */
async function withdraw(
  { caches, client, recorder }: ControllerContext,
  balancers: LoadBalancers,
  service: Service,
  signal: AbortSignal,
): Promise<void> {
  await balancers.remove(keyOf(service), signal);
  if (balancers.ownsStatus?.(service, caches.of(nodes).list()) !== true) return;
  const status = { ...service.status, loadBalancer: { ingress: [] } };
  await client.resource(services).updateStatus({ ...service, status }, { signal });
  const message = `Deleted load balancer, because the ConfigMap ${settingsKey} has "loadBalancers: none"`;
  recorder.record(service, { type: 'Normal', reason: 'DeletedLoadBalancer', message });
}

/** The status without the ports that the spec no longer has. They are then free for other Services, even if the new ones are refused. */
function withoutDroppedPorts({ spec, status }: Service): readonly coreV1.LoadBalancerIngress[] {
  const wanted = new Set(spec.ports?.map(({ port, protocol = 'TCP' }) => `${port}/${protocol}`));
  return (status?.loadBalancer?.ingress ?? []).flatMap((entry) => {
    if (!entry.ports?.length) return [entry];
    const ports = entry.ports.filter(({ port, protocol }) => wanted.has(`${port}/${protocol}`));
    return ports.length > 0 ? [{ ...entry, ports }] : [];
  });
}

/** A service with a class gets its load balancer from another program. */
function needsBalancer({ spec }: Service): boolean {
  return spec.type === 'LoadBalancer' && spec.loadBalancerClass === undefined;
}

function isBackend(node: Node): boolean {
  return !isTerminating(node) && node.metadata.labels?.[excludedLabel] === undefined;
}

/** All of a node that may matter to a load balancer. */
function backendOf(node: Node): readonly unknown[] {
  const addresses = [internalAddressOf(node), ...publicAddressesOf(node)];
  return [isBackend(node), node.spec.providerID, findCondition(node, 'Ready')?.status, addresses];
}
