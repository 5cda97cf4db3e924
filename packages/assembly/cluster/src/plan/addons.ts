/**
 * Lists all add-ons. To define a new add-on, add an entry here. It then appears in `flotilla addons`, and its
 * components are loaded and run only while it is enabled.
 */
import type { AddonSwitch } from '@flotilla/api';
import type { CapacityOptions } from '../components/addons/capacity.ts';
import type { MulticlusterOptions } from '../components/addons/multicluster.ts';
import type { CertificateSpec } from '../pki/cluster-certificates.ts';
import type { ClusterSpec } from '../spec.ts';
import { type CatalogEntry, defineCatalogEntry } from './catalog.ts';
import { frontProxy, replicaSettings } from './control-plane.ts';
import {
  type Identity,
  type PlanInput,
  type Planned,
  admin,
  adminClient,
  clusterCertificateFiles,
  componentKubeconfigPath,
} from './planning.ts';

export interface Addon extends AddonSwitch {
  /** The add-on's one-line description in `flotilla addons list`. */
  readonly summary: string;
  /** The name of a CustomResourceDefinition that `flotilla addons enable` waits for. */
  readonly definition?: string;
  /**
   * The catalog entry of the add-on's controller, used in every type of cluster. Absent if the add-on is part of the
   * API server, or if each type of cluster supplies its own components for it.
   */
  readonly controller?: CatalogEntry;
}

const capacityIdentity: Identity = { id: 'capacity', user: 'flotilla:capacity' };

const composeIdentity: Identity = { id: 'compose', user: 'flotilla:compose' };

const multiclusterIdentity: Identity = { id: 'multicluster', user: 'flotilla:multicluster' };

const hubIdentity: Identity = { id: 'multicluster-hub', user: 'flotilla:multicluster-hub' };

const hubCertificate: CertificateSpec = {
  id: 'multicluster-hub-serving',
  subject: { commonName: 'clusternet-hub' },
  purpose: { type: 'server', hosts: ['clusternet-hub.clusternet-system.svc'] },
};

/** The catalog entries of the add-ons' controllers. They are exported so that a type of cluster can extend them. */
export const addonControllers = {
  capacity: defineCatalogEntry({
    kind: 'capacity',
    load: async () => (await import('../components/addons/capacity.ts')).capacity,
    restartsOnRenewal: true,
    identities: () => [capacityIdentity],
    plan: (input) => planController(input, capacityIdentity),
  }),
  compose: defineCatalogEntry({
    kind: 'compose',
    load: async () => (await import('../components/addons/compose.ts')).compose,
    restartsOnRenewal: true,
    identities: () => [composeIdentity],
    plan: (input) => planController(input, composeIdentity),
  }),
  multicluster: defineCatalogEntry({
    kind: 'multicluster',
    load: async () => (await import('../components/addons/multicluster.ts')).multicluster,
    restartsOnRenewal: true,
    identities: () => [multiclusterIdentity, hubIdentity],
    certificates: () => [hubCertificate],
    plan: planMulticluster,
  }),
  multiclusterAgent: defineCatalogEntry({
    kind: 'multicluster-agent',
    load: async () => (await import('../components/addons/multicluster-agent.ts')).multiclusterAgent,
    restartsOnRenewal: true,
    plan: (input) => planController(input, admin),
  }),
};

export const addons: readonly Addon[] = [
  {
    name: 'capacity',
    isOffByDefault: true,
    summary: 'VerticalPodAutoscalers, and unused resources for batch pods',
    definition: 'verticalpodautoscalers.autoscaling.k8s.io',
    controller: addonControllers.capacity,
  },
  {
    name: 'compose',
    isOffByDefault: true,
    summary: 'StackServices, for `flotilla compose` and `flotilla docker-env`',
    controller: addonControllers.compose,
  },
  { name: 'dashboard', summary: 'the web dashboard' },
  { name: 'ingress', summary: 'the ingress controller, and the default IngressClass' },
  { name: 'metrics', summary: 'metrics.k8s.io, for `kubectl top` and autoscalers' },
  {
    name: 'multicluster',
    isOffByDefault: true,
    summary: 'makes this cluster a parent of others, for `flotilla clusters`',
    definition: 'subscriptions.apps.clusternet.io',
    controller: addonControllers.multicluster,
  },
  {
    name: 'multicluster-agent',
    isOffByDefault: true,
    summary: "this cluster's link to its parent, after `flotilla clusters join`",
    controller: addonControllers.multiclusterAgent,
  },
  { name: 'registry', isOffByDefault: true, summary: "a registry that feeds a local cluster's image store" },
  // `storage` has no `controller`, because its provisioner is part of the controller manager and reads the add-on
  // setting itself.
  { name: 'storage', summary: 'the provisioner of local volumes, and the default StorageClass' },
];

/**
 * Returns the catalog entries of all add-ons, each tagged with the add-on that enables it.
 * @param own catalog entries, by add-on name, that this type of cluster uses instead of the add-on's default
 *   `controller`
 */
export function addonEntries<Spec extends ClusterSpec>(
  own: Readonly<Record<string, CatalogEntry<Spec>>>,
): readonly CatalogEntry<Spec>[] {
  return addons.flatMap(({ name, isOffByDefault, controller }) => {
    const found = own[name] ?? controller;
    return found ? { ...found, addon: { name, isOffByDefault } } : [];
  });
}

function planController(input: PlanInput, identity: Identity): readonly Planned<CapacityOptions>[] {
  const { spec, machine } = input;
  if (!machine.isAdmin) return [];
  const options = {
    kubeconfig: componentKubeconfigPath(input, identity),
    userName: identity.user,
    identity: machine.name,
    leaseTtlSeconds: spec.timings.electionTtlSeconds,
    replicas: replicaSettings(input, 1),
  };
  return [{ ...adminClient, options }];
}

function planMulticluster(input: PlanInput): readonly Planned<MulticlusterOptions>[] {
  const hub = {
    kubeconfig: componentKubeconfigPath(input, hubIdentity),
    userName: hubIdentity.user,
    port: 0,
    serving: clusterCertificateFiles(input, hubCertificate.id),
    frontProxyAuthority: clusterCertificateFiles(input, frontProxy.issuer).certificate,
  };
  return planController(input, multiclusterIdentity).map((planned) => ({
    ...planned,
    options: { ...planned.options, hub },
  }));
}
