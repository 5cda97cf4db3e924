/** Defines the catalog of the components that make up a local cluster. */
import {
  type Catalog,
  addonControllers,
  addonEntries,
  defineCatalogEntry,
  extendEntry,
  ingressIdentity,
  standardComponents,
} from '@flotilla/cluster';
import type { LocalSpec } from '../spec.ts';
import * as localhost from './localhost.ts';
import * as nodes from './nodes.ts';

const standard = standardComponents;

/**
 * Makes a component wait for the Linux namespaces in which the nodes run, because the cluster's addresses depend on
 * whether those namespaces could be created.
 */
const afterNamespaces = () => ({ waitsFor: ['namespaces'] });

export const localCatalog: Catalog<LocalSpec> = {
  entries: [
    standard.memberCertificates,
    standard.certificates,
    extendEntry(standard.kubeconfigs, afterNamespaces),
    defineCatalogEntry({
      kind: 'namespaces',
      load: async () => (await import('../components/namespaces.ts')).clusterNamespaces,
      plan: localhost.planNamespaces,
    }),
    defineCatalogEntry({
      kind: 'api-load-balancer',
      load: async () => (await import('../components/host-access.ts')).apiLoadBalancer,
      plan: localhost.planApiLoadBalancer,
    }),
    extendEntry(standard.store, ({ spec }) => ({
      options: spec.supervision.processes === 'one' ? {} : { 'partition-on-signal': true },
    })),
    extendEntry(standard.apiServer, ({ state }) => ({
      ...afterNamespaces(),
      options: { 'cluster-state-dir': state.root },
    })),
    standard.scheduler,
    extendEntry(standard.controllers, ({ state }) => ({ options: { 'local-volume-directory': state.volumes } })),
    { ...standard.dns, identities: () => [localhost.dnsIdentity], plan: localhost.planDns },
    {
      ...extendEntry(standard.kubelet, nodes.extendKubelet),
      identities: nodes.kubeletIdentities,
      certificates: nodes.kubeletCertificates,
    },
    { ...extendEntry(standard.proxy, nodes.extendProxy), identities: () => [nodes.proxyIdentity] },
    standard.simulatedNodes,
    standard.certificateRenewal,
    standard.logRotation,
    standard.admin,
    defineCatalogEntry({
      kind: 'default-objects',
      load: async () => (await import('../components/default-objects.ts')).defaultObjects,
      plan: localhost.planDefaultObjects,
    }),
    defineCatalogEntry({
      kind: 'node-settings',
      load: async () => (await import('../components/node-settings.ts')).nodeSettings,
      plan: localhost.planNodeSettings,
    }),
    defineCatalogEntry({
      kind: 'late-networks',
      load: async () => (await import('../components/namespaces.ts')).lateNetworks,
      plan: localhost.planLateNetworks,
    }),
    defineCatalogEntry({
      kind: 'csr-approver',
      load: async () => (await import('../components/csr-approver.ts')).csrApprover,
      plan: localhost.planCsrApprover,
    }),
    defineCatalogEntry({
      kind: 'service-routes',
      load: async () => (await import('../components/host-access.ts')).serviceRoutes,
      plan: localhost.planServiceRoutes,
    }),
    defineCatalogEntry({
      kind: 'host-proxy',
      load: async () => (await import('../components/host-access.ts')).hostProxy,
      identities: () => [localhost.hostProxyIdentity],
      plan: localhost.planHostProxy,
    }),
    { ...standard.ingress, identities: () => [ingressIdentity], plan: localhost.planIngress },
    standard.addonWatch,
    ...addonEntries<LocalSpec>({
      compose: extendEntry(addonControllers.compose, localhost.extendCompose),
      ingress: defineCatalogEntry({
        kind: 'host-ingress',
        load: async () => (await import('../components/host-access.ts')).hostIngress,
        plan: localhost.planHostIngress,
      }),
      registry: defineCatalogEntry({
        kind: 'image-registry',
        load: async () => (await import('../components/image-registry.ts')).imageRegistry,
        plan: localhost.planImageRegistry,
      }),
      storage: defineCatalogEntry({
        kind: 'storage-class',
        load: async () => (await import('../components/default-objects.ts')).storageClass,
        plan: localhost.planStorageClass,
      }),
    }),
  ],
};
