/**
 * The list of all add-ons. To add one, add an entry: `flotilla addons` then knows it, and its components are loaded and
 * run only while it is enabled. A controller is one component, in the group `control-plane`.
 */
import type { AddonSwitch } from '@flotilla/api';
import * as dataPlane from '../../../machines/src/plan/data-plane.ts';
import { type CatalogEntry, entry } from './entry.ts';
import * as gateway from '../../../local-cluster/src/plan/localhost.ts';
import { admin } from './planning.ts';
import * as server from './control-plane.ts';

export interface Addon extends AddonSwitch {
  /** Its line in `flotilla addons list`. */
  readonly summary: string;
  /** The name of a CustomResourceDefinition that `flotilla addons enable` waits for. */
  readonly definition?: string;
  /** Absent if it is part of the API server, which reads the setting at each request. */
  readonly components?: readonly CatalogEntry[];
}

export const addons: readonly Addon[] = [
  {
    name: 'capacity',
    isOffByDefault: true,
    summary: 'VerticalPodAutoscalers, and unused resources for batch pods',
    definition: 'verticalpodautoscalers.autoscaling.k8s.io',
    components: [
      entry({
        kind: 'capacity',
        restartsOnRenewal: true,
        group: 'control-plane',
        load: async () => (await import('../components/addons/capacity.ts')).capacity,
        identities: () => [server.capacityIdentity],
        plan: (input) => server.planAddon(input, server.capacityIdentity),
      }),
    ],
  },
  {
    name: 'compose',
    isOffByDefault: true,
    summary: 'StackServices, for `flotilla compose` and `flotilla docker-env`',
    components: [
      entry({
        kind: 'compose',
        restartsOnRenewal: true,
        group: 'control-plane',
        load: async () => (await import('../components/addons/compose.ts')).compose,
        identities: () => [server.composeIdentity],
        plan: server.planCompose,
      }),
    ],
  },
  { name: 'dashboard', summary: 'the web dashboard' },
  {
    name: 'ingress',
    summary: 'the ingress controller, and the default IngressClass',
    components: [
      entry({
        kind: 'ingress',
        group: 'agent',
        summary: 'run an ingress controller',
        load: async () => (await import('../components/node/ingress.ts')).ingress,
        identities: dataPlane.ingressIdentities,
        plan: dataPlane.planIngress,
      }),
      entry({
        kind: 'host-ingress',
        load: async () => (await import('../../../local-cluster/src/components/host-access.ts')).hostIngress,
        plan: gateway.planHostIngress,
      }),
    ],
  },
  { name: 'metrics', summary: 'metrics.k8s.io, for `kubectl top` and autoscalers' },
  {
    name: 'multicluster',
    isOffByDefault: true,
    summary: 'makes this cluster a parent of others, for `flotilla clusters`',
    definition: 'subscriptions.apps.clusternet.io',
    components: [
      entry({
        kind: 'multicluster',
        restartsOnRenewal: true,
        group: 'control-plane',
        load: async () => (await import('../components/addons/multicluster.ts')).multicluster,
        identities: () => [server.multiclusterIdentity, server.hubIdentity],
        certificates: () => [server.hubCertificate],
        plan: server.planMulticluster,
      }),
    ],
  },
  {
    name: 'multicluster-agent',
    isOffByDefault: true,
    summary: "this cluster's link to its parent, after `flotilla clusters join`",
    components: [
      entry({
        kind: 'multicluster-agent',
        restartsOnRenewal: true,
        group: 'control-plane',
        load: async () => (await import('../components/addons/multicluster-agent.ts')).multiclusterAgent,
        plan: (input) => server.planAddon(input, admin),
      }),
    ],
  },
  {
    name: 'registry',
    isOffByDefault: true,
    summary: "a registry that feeds a local cluster's image store",
    components: [
      entry({
        kind: 'image-registry',
        load: async () => (await import('../../../local-cluster/src/components/image-registry.ts')).imageRegistry,
        plan: gateway.planImageRegistry,
      }),
    ],
  },
  {
    // The provisioner is part of the controller manager, and reads the setting itself.
    name: 'storage',
    summary: 'the provisioner of local volumes, and the default StorageClass',
    components: [
      entry({
        kind: 'storage-class',
        load: async () => (await import('../../../local-cluster/src/components/default-objects.ts')).storageClass,
        plan: gateway.planStorageClass,
      }),
    ],
  },
];
