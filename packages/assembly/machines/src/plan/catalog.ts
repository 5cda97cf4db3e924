/**
 * Lists the components of a machine, and groups them into processes. Each Node.js process uses about 40 MB, so
 * components share a process unless their failures must be isolated. The store member has its own process, so that a
 * busy API server cannot delay its heartbeats.
 */
import {
  type Catalog,
  type CatalogEntry,
  addonControllers,
  addonEntries,
  defineCatalogEntry,
  extendEntry,
  ingressIdentity,
  standardComponents,
} from '@flotilla/cluster';
import type { MachineSpec } from '../spec.ts';
import * as dataPlane from './data-plane.ts';
import * as server from './server.ts';

type Entry = CatalogEntry<MachineSpec>;

const standard = standardComponents;

const addons = addonEntries<MachineSpec>({
  multicluster: extendEntry(addonControllers.multicluster, server.extendMulticluster),
});

/**
 * The components that belong to no process group. They run in the supervisor's process, except for the store member and
 * the ingress controller.
 */
const ungrouped: readonly Entry[] = [
  standard.memberCertificates,
  standard.certificates,
  standard.kubeconfigs,
  defineCatalogEntry({
    kind: 'loopback-balancer',
    load: async () => (await import('../components/loopback-balancer.ts')).loopbackBalancer,
    plan: dataPlane.planLoopbackBalancer,
  }),
  extendEntry(standard.store, server.extendMember),
  defineCatalogEntry({
    kind: 'virtual-address',
    restartsOnRenewal: true,
    load: async () => (await import('../components/virtual-address.ts')).virtualAddress,
    plan: server.planVirtualAddress,
  }),
  standard.certificateRenewal,
  standard.logRotation,
  { ...standard.ingress, identities: () => [ingressIdentity], plan: dataPlane.planIngress },
];

const controlPlane: readonly Entry[] = [
  {
    ...extendEntry(standard.apiServer, server.extendApiServer),
    load: async () => (await import('../status/api-server.ts')).machineApiServer,
  },
  extendEntry(standard.scheduler, server.extendScheduler),
  extendEntry(standard.controllers, server.extendControllers),
  standard.admin,
  defineCatalogEntry({
    kind: 'member-upkeep',
    load: async () => (await import('../components/member-upkeep.ts')).memberUpkeep,
    plan: server.planMemberUpkeep,
  }),
  defineCatalogEntry({
    kind: 'leader-watch',
    load: async () => (await import('../components/leader-watch.ts')).leaderWatch,
    plan: server.planLeaderWatch,
  }),
  defineCatalogEntry({
    kind: 'snapshots',
    load: async () => (await import('../components/snapshot-schedule.ts')).scheduledSnapshots,
    plan: server.planSnapshotSchedule,
  }),
  defineCatalogEntry({
    kind: 'backup-schedule',
    load: async () => (await import('../components/backup-schedule.ts')).backupSchedule,
    plan: server.planBackupSchedule,
  }),
  defineCatalogEntry({
    kind: 'store-report',
    load: async () => (await import('../components/store-report.ts')).storeReport,
    plan: server.planStoreReport,
  }),
  defineCatalogEntry({
    kind: 'image-sync',
    load: async () => (await import('../components/image-sync.ts')).imageSync,
    plan: server.planImageSync,
  }),
  defineCatalogEntry({
    kind: 'join-objects',
    load: async () => (await import('../components/join-objects.ts')).joinObjects,
    plan: server.planJoinObjects,
  }),
  defineCatalogEntry({
    kind: 'node-objects',
    load: async () => (await import('../components/node-objects.ts')).nodeObjects,
    plan: server.planNodeObjects,
  }),
  defineCatalogEntry({
    kind: 'manifests',
    load: async () => (await import('../components/manifests.ts')).manifests,
    plan: server.planManifests,
  }),
  standard.addonWatch,
  ...addons,
];

const agent: readonly Entry[] = [
  defineCatalogEntry({
    kind: 'node-credential',
    restartsOnRenewal: true,
    load: async () => (await import('../components/node-credential.ts')).nodeCredential,
    plan: dataPlane.planNodeCredential,
  }),
  defineCatalogEntry({
    kind: 'server-list',
    load: async () => (await import('../components/server-list.ts')).serverList,
    plan: dataPlane.planServerList,
  }),
  { ...standard.dns, plan: dataPlane.planDns },
  extendEntry(standard.kubelet, dataPlane.extendKubelet),
  extendEntry(standard.proxy, dataPlane.extendProxy),
  defineCatalogEntry({
    kind: 'node-report',
    load: async () => (await import('../components/node-report.ts')).nodeReporter,
    plan: dataPlane.planNodeReport,
  }),
];

export const machineCatalog: Catalog<MachineSpec> = {
  entries: [
    ...ungrouped,
    ...controlPlane.map((one) => ({ ...one, group: 'control-plane' })),
    ...agent.map((one) => ({ ...one, group: 'agent' })),
  ],
  groups: {
    // The control plane waits for the local store member. If the other members reject it, for example after a restore
    // on another machine, this server must not serve the API through the other members.
    'control-plane': { waitsFor: ['kubeconfigs', 'store'], uses: [] },
    agent: { waitsFor: ['kubeconfigs', 'loopback-balancer'], uses: ['control-plane'] },
  },
};
