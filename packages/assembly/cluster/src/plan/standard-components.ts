/** Defines the catalog entries that more than one type of cluster uses. */
import type { AdminOptions } from '../components/admin.ts';
import type { LogRotationOptions } from '../components/log-rotation.ts';
import { defineCatalogEntry } from './catalog.ts';
import * as controlPlane from './control-plane.ts';
import * as credentials from './credentials.ts';
import * as node from './node.ts';
import {
  type PlanInput,
  type Planned,
  admin,
  adminClient,
  apiUrl,
  clientEndpoints,
  prefersFirstEndpoint,
  storeTls,
} from './planning.ts';

export const standardComponents = {
  memberCertificates: defineCatalogEntry({
    kind: 'member-certificates',
    load: async () => (await import('../pki/credential-jobs.ts')).certificates,
    plan: credentials.planMemberCertificates,
  }),
  certificates: defineCatalogEntry({
    kind: 'certificates',
    load: async () => (await import('../pki/credential-jobs.ts')).certificates,
    plan: credentials.planCertificates,
  }),
  tokens: defineCatalogEntry({
    kind: 'tokens',
    load: async () => (await import('../pki/credential-jobs.ts')).tokens,
    plan: credentials.planTokens,
  }),
  kubeconfigs: defineCatalogEntry({
    kind: 'kubeconfigs',
    load: async () => (await import('../pki/credential-jobs.ts')).kubeconfigs,
    plan: credentials.planKubeconfigs,
  }),
  store: defineCatalogEntry({
    kind: 'store',
    load: async () => (await import('@flotilla/store-server/main')).daemon,
    isDaemon: true,
    plan: controlPlane.planMember,
  }),
  memoryStore: defineCatalogEntry({
    kind: 'memory-store',
    load: async () => (await import('../components/memory-store.ts')).memoryStore,
    plan: controlPlane.planMemoryMember,
  }),
  apiServer: defineCatalogEntry({
    kind: 'apiserver',
    load: async () => (await import('../programs/apiserver.ts')).daemon,
    isDaemon: true,
    restartsOnRenewal: true,
    certificates: controlPlane.apiServerCertificates,
    plan: controlPlane.planApiServer,
  }),
  scheduler: defineCatalogEntry({
    kind: 'scheduler',
    load: async () => (await import('@flotilla/scheduler/main')).daemon,
    isDaemon: true,
    restartsOnRenewal: true,
    identities: () => [controlPlane.schedulerIdentity],
    plan: controlPlane.planScheduler,
  }),
  controllers: defineCatalogEntry({
    kind: 'controllers',
    load: async () => (await import('../programs/controllers.ts')).daemon,
    isDaemon: true,
    restartsOnRenewal: true,
    identities: () => [controlPlane.controllersIdentity],
    plan: controlPlane.planControllers,
  }),
  /** The cluster DNS server. This entry has no `plan`, because each type of cluster plans its own instances. */
  dns: defineCatalogEntry({
    kind: 'dns',
    load: async () => (await import('@flotilla/dns/main')).daemon,
    isDaemon: true,
  }),
  /** The kubelet. Each type of cluster extends this entry with the kubelet's credential and container runtime. */
  kubelet: defineCatalogEntry({
    kind: 'kubelet',
    load: async () => (await import('../programs/kubelet.ts')).daemon,
    isDaemon: true,
    plan: node.planKubelet,
  }),
  /** The Service proxy. Each type of cluster extends this entry with the proxy's credential. */
  proxy: defineCatalogEntry({
    kind: 'proxy',
    load: async () => (await import('@flotilla/proxy/main')).daemon,
    isDaemon: true,
    plan: node.planProxy,
  }),
  simulatedNodes: defineCatalogEntry({
    kind: 'nodes',
    load: async () => (await import('@flotilla/simulated-nodes/main')).daemon,
    isDaemon: true,
    identities: node.simulatedNodesIdentities,
    plan: node.planSimulatedNodes,
  }),
  /** The ingress controller. This entry has no `plan`, because each type of cluster plans its own instances. */
  ingress: defineCatalogEntry({
    kind: 'ingress',
    load: async () => (await import('@flotilla/ingress/main')).daemon,
    isDaemon: true,
    runsOnDemand: true,
  }),
  certificateRenewal: defineCatalogEntry({
    kind: 'certificate-renewal',
    load: async () => (await import('../pki/certificate-renewal.ts')).certificateRenewal,
    restartsOnRenewal: true,
    plan: credentials.planCertificateRenewal,
  }),
  logRotation: defineCatalogEntry({
    kind: 'log-rotation',
    load: async () => (await import('../components/log-rotation.ts')).logRotation,
    plan: planLogRotation,
  }),
  admin: defineCatalogEntry({
    kind: 'admin',
    load: async () => (await import('../components/admin.ts')).adminClients,
    identities: () => [admin],
    plan: planAdmin,
  }),
  addonWatch: defineCatalogEntry({
    kind: 'addon-watch',
    load: async () => (await import('../components/addon-watch.ts')).addonWatch,
    plan: planAddonWatch,
  }),
};

function planLogRotation({ spec, state, machine }: PlanInput): readonly Planned<LogRotationOptions>[] {
  const options = { directory: state.logs, maxBytes: 10 * 1024 * 1024 };
  return spec.supervision.logFiles && machine === spec.machines[0] ? [{ options }] : [];
}

function planAdmin(input: PlanInput): readonly Planned<AdminOptions>[] {
  const { spec, state, machine } = input;
  if (!machine.isAdmin) return [];
  const store = {
    endpoints: clientEndpoints(input),
    tls: storeTls(input, 'admin'),
    prefersFirst: prefersFirstEndpoint(spec),
  };
  const options = {
    kubeconfig: state.privateKubeconfig,
    store,
    ...(spec.adminKubeconfig?.server !== undefined && { server: apiUrl(input) }),
  };
  return [{ waitsFor: ['kubeconfigs'], uses: ['apiserver'], options }];
}

function planAddonWatch({ machine }: PlanInput): readonly Planned<object>[] {
  return machine.isAdmin ? [{ ...adminClient, options: {} }] : [];
}
