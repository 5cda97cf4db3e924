/**
 * The list of all components, and the pure function from a cluster spec to those of some machines. To add a component
 * to every kind of cluster, add an entry here: its credentials, its place in the order of start and stop, and a
 * daemon's command all follow from it.
 *
 * A component's code is loaded only where it runs. `packages/cli/scripts/bundle.js` finds a daemon's by its name: `KIND.ts`.
 */
import type { AnyComponent, Outputs } from '../manager/component.ts';
import type { ClusterSpec } from '../spec.ts';
import { stateDirectoryAt } from '../state/state-directory.ts';
import { addons } from './addons.ts';
import * as bootstrap from './credentials.ts';
import * as dataPlane from '../../../machines/src/plan/data-plane.ts';
import { type CatalogEntry, entry } from './entry.ts';
import * as gateway from '../../../local-cluster/src/plan/localhost.ts';
import { groupedPlans } from './groups.ts';
import * as host from '../../../machines/src/plan/upkeep.ts';
import { type ComponentPlan, admin, isHost } from './planning.ts';
import * as server from './control-plane.ts';
import * as worker from './node.ts';

const credentials = () => import('../pki/credential-jobs.ts');
const addonWatch = async () => (await import('../components/addon-watch.ts')).addonWatch;
const hostAccess = () => import('../../../local-cluster/src/components/host-access.ts');

/** Components whose dependencies are ready are launched in this order. */
export const catalog: readonly CatalogEntry[] = [
  entry({
    kind: 'member-certificates',
    load: async () => (await credentials()).certificates,
    plan: bootstrap.planMemberCertificates,
  }),
  entry({
    kind: 'certificates',
    load: async () => (await credentials()).certificates,
    plan: bootstrap.planCertificates,
  }),
  entry({ kind: 'tokens', load: async () => (await credentials()).tokens, plan: bootstrap.planTokens }),
  entry({ kind: 'kubeconfigs', load: async () => (await credentials()).kubeconfigs, plan: bootstrap.planKubeconfigs }),
  entry({
    kind: 'namespaces',
    load: async () => (await import('../../../local-cluster/src/components/namespaces.ts')).clusterNamespaces,
    plan: gateway.planNamespaces,
  }),
  entry({
    kind: 'api-load-balancer',
    load: async () => (await hostAccess()).apiLoadBalancer,
    plan: gateway.planApiLoadBalancer,
  }),
  entry({
    kind: 'loopback-balancer',
    load: async () => (await import('../../../machines/src/components/loopback-balancer.ts')).loopbackBalancer,
    plan: host.planLoopbackBalancer,
  }),
  entry({
    kind: 'brain',
    summary: "run one member of the replicated store; takes etcd's flags (also: brain restore, brain snapshot status)",
    load: async () => (await import('../components/control-plane/brain.ts')).brain,
    plan: server.planMember,
  }),
  entry({
    kind: 'memory-brain',
    load: async () => (await import('../components/control-plane/memory-brain.ts')).memoryBrain,
    plan: server.planMemoryMember,
  }),
  entry({
    kind: 'apiserver',
    restartsOnRenewal: true,
    group: 'control-plane',
    summary: 'run one API server',
    load: async () => (await import('../components/control-plane/apiserver.ts')).apiServer,
    certificates: server.apiServerCertificates,
    plan: server.planApiServer,
  }),
  entry({
    kind: 'scheduler',
    restartsOnRenewal: true,
    group: 'control-plane',
    summary: 'run one scheduler; several elect a leader',
    load: async () => (await import('../components/control-plane/scheduler.ts')).scheduler,
    identities: () => [server.schedulerIdentity],
    plan: server.planScheduler,
  }),
  entry({
    kind: 'controllers',
    restartsOnRenewal: true,
    group: 'control-plane',
    summary: 'run one controller manager; several elect a leader',
    load: async () => (await import('../components/control-plane/controllers.ts')).controllers,
    identities: () => [server.controllersIdentity],
    plan: server.planControllers,
  }),
  entry({
    kind: 'node-credential',
    restartsOnRenewal: true,
    group: 'agent',
    load: async () => (await import('../../../machines/src/components/node-credential.ts')).nodeCredential,
    plan: host.planNodeCredential,
  }),
  entry({
    kind: 'server-list',
    group: 'agent',
    load: async () => (await import('../../../machines/src/components/server-list.ts')).serverList,
    plan: host.planServerList,
  }),
  entry({
    kind: 'dns',
    group: 'agent',
    summary: 'run one cluster DNS server',
    load: async () => (await import('../components/node/dns.ts')).dns,
    identities: () => [gateway.dnsIdentity],
    plan: (input) => [...gateway.planDns(input), ...dataPlane.planHostDns(input)],
  }),
  entry({
    kind: 'kubelet',
    group: 'agent',
    summary: 'run the kubelet of one node',
    load: async () => (await import('../components/node/kubelet.ts')).kubelet,
    identities: worker.kubeletIdentities,
    certificates: worker.kubeletCertificates,
    plan: worker.planKubelet,
  }),
  entry({
    kind: 'proxy',
    group: 'agent',
    summary: 'run the Service proxy of one node',
    load: async () => (await import('../components/node/proxy.ts')).proxy,
    identities: () => [worker.proxyIdentity],
    plan: worker.planProxy,
  }),
  entry({
    kind: 'nodes',
    summary: 'simulate many nodes that run nothing, for tests at scale',
    load: async () => (await import('../components/node/nodes.ts')).simulatedNodes,
    identities: worker.simulatedNodesIdentities,
    plan: worker.planSimulatedNodes,
  }),
  entry({
    kind: 'certificate-renewal',
    restartsOnRenewal: true,
    load: async () => (await import('../pki/certificate-renewal.ts')).certificateRenewal,
    plan: bootstrap.planCertificateRenewal,
  }),
  entry({
    kind: 'log-rotation',
    load: async () => (await import('../components/log-rotation.ts')).logRotation,
    plan: bootstrap.planLogRotation,
  }),
  entry({
    kind: 'admin',
    group: 'control-plane',
    load: async () => (await import('../components/admin.ts')).adminClients,
    identities: () => [admin],
    plan: bootstrap.planAdmin,
  }),
  entry({
    kind: 'member-upkeep',
    group: 'control-plane',
    load: async () => (await import('../../../machines/src/components/member-upkeep.ts')).memberUpkeep,
    plan: host.planMemberUpkeep,
  }),
  entry({
    kind: 'snapshots',
    group: 'control-plane',
    load: async () => (await import('../../../machines/src/components/snapshot-schedule.ts')).scheduledSnapshots,
    plan: host.planSnapshots,
  }),
  entry({
    kind: 'backup-schedule',
    group: 'control-plane',
    load: async () => (await import('../../../machines/src/components/backup-schedule.ts')).backupSchedule,
    plan: host.planBackupSchedule,
  }),
  entry({
    kind: 'store-report',
    group: 'control-plane',
    load: async () => (await import('../../../machines/src/components/store-report.ts')).storeReport,
    plan: host.planStoreReport,
  }),
  entry({
    kind: 'node-report',
    group: 'agent',
    load: async () => (await import('../../../machines/src/components/node-report.ts')).nodeReporter,
    plan: host.planNodeReport,
  }),
  entry({
    kind: 'image-sync',
    group: 'control-plane',
    load: async () => (await import('../../../machines/src/components/image-sync.ts')).imageSync,
    plan: host.planImageSync,
  }),
  entry({
    kind: 'join-objects',
    group: 'control-plane',
    load: async () => (await import('../../../machines/src/components/join-objects.ts')).joinObjects,
    plan: server.planJoinObjects,
  }),
  entry({
    kind: 'node-objects',
    group: 'control-plane',
    load: async () => (await import('../../../machines/src/components/node-objects.ts')).nodeObjects,
    plan: dataPlane.planNodeObjects,
  }),
  entry({
    kind: 'default-objects',
    group: 'control-plane',
    load: async () => (await import('../../../local-cluster/src/components/default-objects.ts')).defaultObjects,
    plan: gateway.planDefaultObjects,
  }),
  entry({
    kind: 'node-settings',
    load: async () => (await import('../../../local-cluster/src/components/node-settings.ts')).nodeSettings,
    plan: gateway.planNodeSettings,
  }),
  entry({
    kind: 'late-networks',
    load: async () => (await import('../../../local-cluster/src/components/namespaces.ts')).lateNetworks,
    plan: gateway.planLateNetworks,
  }),
  entry({
    kind: 'csr-approver',
    load: async () => (await import('../../../local-cluster/src/components/csr-approver.ts')).csrApprover,
    plan: gateway.planCsrApprover,
  }),
  entry({ kind: 'service-routes', load: async () => (await hostAccess()).serviceRoutes, plan: gateway.planForSandbox }),
  entry({ kind: 'host-proxy', load: async () => (await hostAccess()).hostProxy, plan: gateway.planHostProxy }),
  entry({ kind: 'addon-watch', group: 'control-plane', load: addonWatch, plan: bootstrap.planAddonWatch }),
  entry({ kind: 'node-addon-watch', group: 'agent', load: addonWatch, plan: host.planNodeAddonWatch }),
  ...addons.flatMap(({ name, isOffByDefault, components = [] }) =>
    components.map((one) => ({ ...one, addon: { name, isOffByDefault } })),
  ),
];

export interface PlanOptions {
  /** Names of the machines to plan for. Default: all, as on a laptop. */
  readonly machines?: readonly string[] | undefined;
  /** Default: none yet. */
  readonly outputs?: Outputs;
  /** How often the certificates have been renewed since the start. Default: 0. */
  readonly renewals?: number;
  /** Default: `catalog`. */
  readonly entries?: readonly CatalogEntry[];
}

/** Returns the components of some machines of a cluster, in the order of the catalog. Pure. */
export function planComponents(spec: ClusterSpec, options: PlanOptions = {}): readonly ComponentPlan[] {
  const { machines: names, outputs = {}, renewals = 0, entries = catalog } = options;
  const state = stateDirectoryAt(spec.stateDirectory);
  const identities = entries
    .flatMap((one) => one.identities?.(spec) ?? [])
    .filter(({ onNode = false }) => !(onNode && isHost(spec)));
  const certificates = entries.flatMap((one) => one.certificates?.(spec) ?? []);
  const machines = spec.machines.filter(({ name, absence }) => !absence && (names?.includes(name) ?? true));
  const { processes, logFiles } = spec.supervision;
  const plans = entries.flatMap(({ kind, summary, group, restartsOnRenewal, addon, plan }) =>
    machines
      .flatMap((machine) => plan?.({ spec, state, outputs, machine, identities, certificates }) ?? [])
      .map(({ name = kind, ...planned }): ComponentPlan => {
        const isDaemon = summary !== undefined;
        const sharesProcess = processes === 'one' || (processes === 'grouped' && group !== undefined);
        const hasProcess = isDaemon && (!sharesProcess || planned.enter !== undefined);
        return {
          waitsFor: [],
          uses: [],
          stopGraceMs: 0,
          argv: [],
          ...planned,
          name,
          kind,
          isDaemon,
          addon,
          generation: restartsOnRenewal ? renewals : 0,
          placement: hasProcess ? 'process' : 'in-process',
          logFile: isDaemon && logFiles ? state.log(name) : undefined,
        };
      }),
  );
  if (processes !== 'grouped') return plans;
  return groupedPlans(plans, { state, groupOf: ({ kind }) => entries.find((one) => one.kind === kind)?.group });
}

/** @throws Error for a kind that is not in the catalog */
export function loadComponent(kind: string): Promise<AnyComponent> {
  const found = catalog.find((one) => one.kind === kind);
  if (!found) throw new Error(`there is no component "${kind}"`);
  return found.load();
}
