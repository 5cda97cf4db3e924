/**
 * This component maintains the default StorageClass, the allow list for `externalIPs`, and the API objects for DNS and
 * ingress that `data-plane-objects.ts` defines. It runs on every server, and all servers write the same objects. It
 * also tells its server's supervisor when to run the ingress controller.
 */
import {
  configMaps,
  endpointSlices,
  externalIpAllowList,
  ingressClasses,
  ingresses,
  internalAddressOf,
  isAddonEnabled,
  nodes,
  ownIngresses,
  services,
} from '@flotilla/api';
import { createInformer, createWorkQueue, runWorkers, unlessNotFound } from '@flotilla/api-client';
import { allEnded, createTaskGroup, endAll } from '@flotilla/base';
import { type Component, addonInformer, adminApi, createIngressDemand } from '@flotilla/cluster';
import { defaultIngressClass, ingressRights } from '@flotilla/cluster/ingress-class';
import { defaultStorageClass, ensureObject } from '@flotilla/cluster/objects';
import { placeOnly } from '@flotilla/network';
import { ingressService } from '../requirements.ts';
import { dnsObjects, ingressLoadBalancer } from './data-plane-objects.ts';

export interface NodeObjectsOptions {
  /** ClusterIP of the Service `kube-dns`. */
  readonly dnsAddress: string;
}

/** The interval between full reconciliations. Objects that were deleted or edited are restored within this time. */
const resyncMs = 60_000;

export const nodeObjects: Component<NodeObjectsOptions> = {
  start({ dnsAddress }, context) {
    const [api, logger, clock] = [adminApi(context), context.logger(), context.clock];
    const common = { clock, logger };
    const informers = {
      nodes: createInformer(api, nodes, { ...common, transform: placeOnly }),
      apiServers: createInformer(api, endpointSlices, {
        ...common,
        namespace: 'default',
        fieldSelector: 'metadata.name=kubernetes',
      }),
      ingresses: createInformer(api, ingresses, common),
      classes: createInformer(api, ingressClasses, common),
      addons: addonInformer(api, common),
    };
    const isEnabled = (name: string): boolean => isAddonEnabled({ name }, informers.addons.list()[0]);

    const reconcile = async (key: string, signal: AbortSignal) => {
      if (key === 'external IPs') {
        await ensureObject(
          api,
          { type: configMaps, object: { metadata: externalIpAllowList }, isEditable: true },
          signal,
        );
        return { requeueAfterMs: resyncMs };
      }
      const addresses = informers.apiServers
        .list()
        .flatMap(({ endpoints }) => endpoints.flatMap((one) => one.addresses));
      const servers = informers.nodes
        .list()
        .filter((node) => addresses.includes(internalAddressOf(node) ?? ''))
        .sort((a, b) => (a.metadata.name < b.metadata.name ? -1 : 1));
      // The ingress LoadBalancer exists only while there is an Ingress, so that ports 80 and 443 are otherwise free for
      // users' LoadBalancers.
      const hasIngress =
        isEnabled('ingress') && ownIngresses(informers.ingresses.list(), informers.classes.list()).length > 0;
      const wanted =
        key === 'classes'
          ? [
              ...(isEnabled('storage') ? [defaultStorageClass] : []),
              ...(isEnabled('ingress') ? [defaultIngressClass, ...ingressRights] : []),
            ]
          : [...dnsObjects(dnsAddress, servers), ...(hasIngress ? ingressLoadBalancer(servers) : [])];
      await allEnded(wanted.map((one) => ensureObject(api, one, signal)));
      if (key === 'services' && !hasIngress) {
        await unlessNotFound(api.resource(services).delete(ingressService, {}, { signal }));
        await unlessNotFound(api.resource(endpointSlices).delete(ingressService, {}, { signal }));
      }
      return { requeueAfterMs: resyncMs };
    };

    const group = createTaskGroup();
    const queue = createWorkQueue({ clock });
    const enqueue = (): void => queue.add('services');
    for (const informer of Object.values(informers)) {
      informer.onChange({ added: enqueue, updated: enqueue, deleted: enqueue });
      informer.start(group);
    }
    const enqueueClasses = (): void => queue.add('classes');
    informers.addons.onChange({ added: enqueueClasses, updated: enqueueClasses, deleted: enqueueClasses });
    const demand = createIngressDemand(context);
    const updateDemand = (): void => {
      if (!isEnabled('ingress')) demand.update('disabled');
      else demand.update(informers.ingresses.list().length > 0 ? 'has an Ingress' : 'has no Ingress');
    };
    group.run('node objects', async (signal) => {
      await Promise.all(Object.values(informers).map((informer) => informer.waitForSync(signal)));
      for (const informer of [informers.ingresses, informers.addons])
        informer.onChange({ added: updateDemand, updated: updateDemand, deleted: updateDemand });
      updateDemand();
      for (const key of ['classes', 'services', 'external IPs']) queue.add(key);
      await runWorkers(queue, { workers: 1, reconcile, signal, logger });
    });
    return Promise.resolve({ close: () => endAll([() => queue.close(), () => group.close(), () => demand.close()]) });
  },
};
