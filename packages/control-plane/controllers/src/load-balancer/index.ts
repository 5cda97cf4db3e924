/**
 * The service load balancer controller. It provisions a load balancer from the cloud provider for each Service of type
 * LoadBalancer, and writes the addresses to the Service's status. It adds no finalizer to Services. Instead it lists
 * the provider's load balancers to find those whose Service was deleted while the controller was not running. If the
 * administrator has disabled load balancers, the controller only withdraws the addresses that it assigned.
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
  explainCloudRestriction,
  findCondition,
  internalAddressOf,
  isTerminating,
  nodes,
  parseAddressSettings,
  publicAddressesOf,
  services,
} from '@flotilla/api';
import { keyOf, nameKey } from '@flotilla/api-client';
import { errorMessageOf, isLoopbackAddress } from '@flotilla/base';
import type { Index } from '../caches/caches.ts';
import type { LoadBalancers } from '../cloud/provider.ts';
import { type ControllerContext, type ControllerDefinition, nothingToDo } from '../framework/controller.ts';

/**
 * Delay in milliseconds before a Service is reconciled again if provisioning its load balancer failed or its addresses
 * may change.
 */
const resyncMs = 10_000;
/** A special queue key that triggers a reconcile of all load balancers. */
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
  // There is only one worker, because the `LoadBalancers` interface guarantees providers that calls are never
  // concurrent.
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
      // The status need not be cleared here, because the API server clears it when a Service's type changes.
      if (!service || !needsBalancer(service)) return await balancers.remove(key, signal);
      if (isSwitchedOff()) return await withdraw(context, balancers, service, signal);
      const isEnsured = await ensure(context, balancers, service, signal);
      return isEnsured && balancers.needsResync?.(service) !== true ? undefined : { requeueAfterMs: resyncMs };
    };
  },
};

/**
 * Creates or updates the Service's load balancer and writes its addresses to the status.
 * @returns false if the provider failed or the Service must not be exposed, in which case a Warning Event gives the reason
 */
async function ensure(
  { caches, client, recorder }: ControllerContext,
  balancers: LoadBalancers,
  service: Service,
  signal: AbortSignal,
): Promise<boolean> {
  const backends = caches.of(nodes).list().filter(isBackend);
  const warn = (message: string): void =>
    recorder.record(service, { type: 'Warning', reason: 'SyncLoadBalancerFailed', message });
  let ingress = await balancers.ensure(service, backends, signal).catch((error: unknown) => {
    signal.throwIfAborted();
    warn(errorMessageOf(error));
  });
  let next = ingress ?? withoutDroppedPorts(service);
  const restriction = explainCloudRestriction(service);
  if (restriction !== undefined && !next.every(({ ip = '' }) => isLoopbackAddress(ip))) {
    await balancers.remove(keyOf(service), signal);
    warn(restriction);
    [ingress, next] = [undefined, []];
  }
  if (deepEqual(next, service.status?.loadBalancer?.ingress ?? [])) return ingress !== undefined;
  const status = { ...service.status, loadBalancer: { ingress: next } };
  await client.resource(services).updateStatus({ ...service, status }, { signal });
  if (!ingress) return false;
  recorder.record(service, { type: 'Normal', reason: 'EnsuredLoadBalancer', message: 'Ensured load balancer' });
  return true;
}

/**
 * Removes the Service's load balancer and clears its addresses from the status. A status that another controller wrote
 * is left unchanged.
 */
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

/**
 * Returns the Service's load balancer ingress entries without the ports that were removed from its spec. This frees
 * those ports for other Services, even if the provider rejects the Service's new ports.
 */
function withoutDroppedPorts({ spec, status }: Service): readonly coreV1.LoadBalancerIngress[] {
  const wanted = new Set(spec.ports?.map(({ port, protocol = 'TCP' }) => `${port}/${protocol}`));
  return (status?.loadBalancer?.ingress ?? []).flatMap((entry) => {
    if (!entry.ports?.length) return [entry];
    const ports = entry.ports.filter(({ port, protocol }) => wanted.has(`${port}/${protocol}`));
    return ports.length > 0 ? [{ ...entry, ports }] : [];
  });
}

/**
 * Returns true if this controller is responsible for the Service's load balancer. A Service with a `loadBalancerClass`
 * is handled by another controller.
 */
function needsBalancer({ spec }: Service): boolean {
  return spec.type === 'LoadBalancer' && spec.loadBalancerClass === undefined;
}

function isBackend(node: Node): boolean {
  return !isTerminating(node) && node.metadata.labels?.[excludedLabel] === undefined;
}

/**
 * Returns the properties of a node that can affect a load balancer, so that two versions of the node can be compared.
 */
function backendOf(node: Node): readonly unknown[] {
  const addresses = [internalAddressOf(node), ...publicAddressesOf(node)];
  return [isBackend(node), node.spec.providerID, findCondition(node, 'Ready')?.status, addresses];
}
