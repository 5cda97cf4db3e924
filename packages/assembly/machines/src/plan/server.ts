/**
 * Plans the components that a server runs in addition to the standard control plane: store member maintenance,
 * snapshots, backups, shared images, and the objects that machines need to join.
 */
import {
  type Addition,
  type MulticlusterOptions,
  type Planned,
  type PlannedControllersOptions,
  type PlannedMemberOptions,
  certificateFiles,
  kubeletAuthority,
  memberUrl,
  storeTls,
} from '@flotilla/cluster';
import { metricsPorts } from '@flotilla/api-client/daemon';
import type { BackupScheduleOptions } from '../components/backup-schedule.ts';
import type { ImageSyncOptions } from '../components/image-sync.ts';
import type { JoinObjectsOptions } from '../components/join-objects.ts';
import type { LeaderWatchOptions } from '../components/leader-watch.ts';
import type { ManifestsOptions } from '../components/manifests.ts';
import type { MemberUpkeepOptions } from '../components/member-upkeep.ts';
import type { NodeObjectsOptions } from '../components/node-objects.ts';
import type { SnapshotScheduleOptions } from '../components/snapshot-schedule.ts';
import type { StoreReportOptions } from '../components/store-report.ts';
import type { VirtualAddressOptions } from '../components/virtual-address.ts';
import { defaultManifestFolder } from '../config/machine-config.ts';
import { machinePorts } from '../spec.ts';
import { type MachineInput, reservedPorts } from './data-plane.ts';

/** The dependencies of a component that uses the administrator's client and the local API server. */
const needsApi = { waitsFor: ['admin', 'apiserver'] };

/**
 * The port of the multicluster hub. It is fixed because all servers share one APIService, which can only specify one
 * port.
 */
const hubPort = 6445;

export function extendMember(): Addition<PlannedMemberOptions> {
  return {
    options: {
      // Servers join as learners. With etcd's check, a dead member would block its own replacement.
      'check-learner-adds': false,
      'max-learners': 32,
      'follow-peer-urls': true,
      // Spare log segments reserve disk space for the store, because the pods on a server share its disk and may fill
      // it.
      'spare-log-segments': 3,
      // Do not check a peer's source address against its certificate's SANs, because a machine with several addresses
      // may connect from any of them.
      'peer-skip-client-san-verification': true,
    },
  };
}

/**
 * Passes the state directory to the API server, which needs it to run the health checks of `flotilla status`. The
 * dashboard, the metrics and worker machines use the results.
 */
export const extendApiServer = ({ state }: MachineInput) => ({ options: { 'cluster-state-dir': state.root } });

/** Makes the scheduler wait for the local API server, to which it connects directly. */
export const extendScheduler = () => ({ waitsFor: ['apiserver'] });

/**
 * Returns the extra controller manager options for a server. The controller manager issues node certificates, and
 * approves a signing request only if it matches the identity that is registered for the node.
 */
export function extendControllers({ spec, state, machine }: MachineInput): Addition<PlannedControllersOptions> {
  const { certificate, key } = certificateFiles(state.pki, kubeletAuthority);
  const options: PlannedControllersOptions = {
    controllers: [
      ...spec.controllers,
      'bootstrap-signer-controller',
      'token-cleaner-controller',
      'node-identity-controller',
      '-certificatesigningrequest-approving-controller',
    ],
    'cluster-signing-kubelet-serving-cert-file': certificate,
    'cluster-signing-kubelet-serving-key-file': key,
    'node-load-balancers': true,
    'reserved-node-ports': reservedPorts(machine),
    'virtual-address': spec.virtualAddress,
    'node-volumes': true,
  };
  return { options, waitsFor: ['apiserver'] };
}

export function extendMulticluster(_: MachineInput, { hub }: MulticlusterOptions): Addition<MulticlusterOptions> {
  return { options: { hub: { ...hub, port: hubPort } } };
}

export function planVirtualAddress({ spec, state, machine }: MachineInput): readonly Planned<VirtualAddressOptions>[] {
  const apiServer = machine.server?.apiServer;
  if (spec.virtualAddress === undefined || !apiServer) return [];
  const options = {
    address: spec.virtualAddress,
    nodeName: machine.name,
    preferredLink: spec.interface,
    kubeconfig: state.privateKubeconfig,
    server: `https://${machine.address}:${apiServer.port}`,
    agentReadiness: `https://${machine.address}:${metricsPorts.proxy}/readyz`,
  };
  // `uses` makes this component stop first, so that the virtual address moves away before this server stops serving.
  return [{ waitsFor: ['kubeconfigs'], uses: ['control-plane', 'agent', 'ingress'], options }];
}

export function planMemberUpkeep(input: MachineInput): readonly Planned<MemberUpkeepOptions>[] {
  const { spec, state, machine } = input;
  const member = machine.server?.member;
  if (!member) return [];
  const peerUrl = memberUrl(spec, machine, member.peerPort);
  const options = { name: member.name, peerUrl, stateDirectory: state.root, tls: storeTls(input, 'admin') };
  return [{ waitsFor: ['admin'], options }];
}

export function planLeaderWatch(input: MachineInput): readonly Planned<LeaderWatchOptions>[] {
  const { spec, machine } = input;
  if (!machine.server?.member) return [];
  const options = {
    nodeName: machine.name,
    tls: storeTls(input, 'admin'),
    ports: [machinePorts.api, machinePorts.kubelet],
    // A network outage that is too short to depose the store's leader deposes no other leader either.
    silenceMs: 1.2 * spec.config.store.electionTimeoutMs,
  };
  return [{ waitsFor: ['admin'], options }];
}

export function planSnapshotSchedule({ machine, state }: MachineInput): readonly Planned<SnapshotScheduleOptions>[] {
  return machine.server?.member ? [{ waitsFor: ['admin'], options: { directory: state.snapshots } }] : [];
}

export function planBackupSchedule({ machine, state }: MachineInput): readonly Planned<BackupScheduleOptions>[] {
  const options = { nodeName: machine.name, stateDirectory: state.root, isDatastore: !machine.server?.member };
  return machine.server ? [{ ...needsApi, options }] : [];
}

export function planStoreReport(input: MachineInput): readonly Planned<StoreReportOptions>[] {
  return input.machine.server?.member ? [{ waitsFor: ['admin'], options: { tls: storeTls(input, 'admin') } }] : [];
}

export function planImageSync({ machine, state }: MachineInput): readonly Planned<ImageSyncOptions>[] {
  const options = { directory: state.sharedImages, kubeconfig: state.privateKubeconfig, serversFile: state.apiServers };
  return machine.server ? [{ ...needsApi, options }] : [];
}

export function planJoinObjects(input: MachineInput): readonly Planned<JoinObjectsOptions>[] {
  const { spec, machine } = input;
  if (!machine.server?.apiServer) return [];
  const options = {
    clusterName: spec.name,
    serviceCidr: spec.network.serviceCidr,
    podCidr: spec.network.podCidr,
    dnsAddress: spec.dnsAddress,
    virtualAddress: spec.virtualAddress,
    address: `${machine.address}:${machine.server.apiServer.port}`,
    authorityFile: certificateFiles(input.state.pki, 'ca').certificate,
  };
  return [{ ...needsApi, options }];
}

export function planNodeObjects({ spec, machine }: MachineInput): readonly Planned<NodeObjectsOptions>[] {
  return machine.server ? [{ ...needsApi, options: { dnsAddress: spec.dnsAddress } }] : [];
}

export function planManifests({ spec, machine }: MachineInput): readonly Planned<ManifestsOptions>[] {
  const { manifests } = spec.config;
  const folder = manifests ?? defaultManifestFolder();
  const options = { nodeName: machine.name, folder, isRequired: manifests !== undefined };
  return machine.server ? [{ ...needsApi, options }] : [];
}
