/** Plans what only a host has: the API load balancer on its loopback, the care of its credential and its member, snapshots, backups, shared images and status reports. */
import type { AddonWatchOptions } from '../../../cluster/src/components/addon-watch.ts';
import type { BackupScheduleOptions } from '../components/backup-schedule.ts';
import type { ImageSyncOptions } from '../components/image-sync.ts';
import type { LoopbackBalancerOptions } from '../components/loopback-balancer.ts';
import type { MemberUpkeepOptions } from '../components/member-upkeep.ts';
import type { NodeCredentialOptions } from '../components/node-credential.ts';
import type { NodeReportOptions } from '../components/node-report.ts';
import type { ServerListOptions } from '../components/server-list.ts';
import type { SnapshotScheduleOptions } from '../components/snapshot-schedule.ts';
import type { StoreReportOptions } from '../components/store-report.ts';
import type { Machine } from '../../../cluster/src/spec.ts';
import { type PlanInput, type Planned, apiClient, apiUrl, memberUrl, nodeCredential, storeTls } from '../../../cluster/src/plan/planning.ts';

const ownApiServer = ({ address, server }: Machine): string | undefined =>
  server?.apiServer && `${address}:${server.apiServer.port}`;

export function planLoopbackBalancer(input: PlanInput): readonly Planned<LoopbackBalancerOptions>[] {
  const { host } = input.machine;
  if (!host) return [];
  const options = {
    port: host.apiPort,
    stateDirectory: input.state.root,
    own: ownApiServer(input.machine),
    probePeriodMs: (input.spec.timings.monitorGraceSeconds * 1000) / 4,
  };
  return [{ waitsFor: ['certificates'], options }];
}

export function planNodeCredential(input: PlanInput): readonly Planned<NodeCredentialOptions>[] {
  const { machine, state } = input;
  if (!machine.host) return [];
  const options = {
    nodeName: machine.name,
    kubeconfig: state.kubeconfigOf(nodeCredential),
    stateDirectory: state.root,
    server: apiUrl(input, { onNode: true }),
    own: ownApiServer(machine),
  };
  return [{ options }];
}

export function planServerList({ machine, state }: PlanInput): readonly Planned<ServerListOptions>[] {
  const options = { kubeconfig: state.kubeconfigOf(nodeCredential), serversFile: state.apiServers };
  return machine.host ? [{ ...apiClient, options }] : [];
}

export function planNodeAddonWatch({ machine, state }: PlanInput): readonly Planned<AddonWatchOptions>[] {
  return machine.host ? [{ ...apiClient, options: { kubeconfig: state.kubeconfigOf(nodeCredential) } }] : [];
}

export function planMemberUpkeep(input: PlanInput): readonly Planned<MemberUpkeepOptions>[] {
  const { spec, state, machine } = input;
  const member = machine.server?.member;
  if (!machine.host || !member) return [];
  const peerUrl = memberUrl(spec, machine, member.peerPort);
  const options = { name: member.name, peerUrl, stateDirectory: state.root, tls: storeTls(input, 'admin') };
  return [{ waitsFor: ['admin'], options }];
}

export function planSnapshots({ machine, state }: PlanInput): readonly Planned<SnapshotScheduleOptions>[] {
  return machine.host && machine.server?.member
    ? [{ waitsFor: ['admin'], options: { directory: state.snapshots } }]
    : [];
}

export function planBackupSchedule({ machine, state }: PlanInput): readonly Planned<BackupScheduleOptions>[] {
  const options = { nodeName: machine.name, stateDirectory: state.root, isDatastore: !machine.server?.member };
  return machine.host && machine.server ? [{ waitsFor: ['admin', 'apiserver'], options }] : [];
}

export function planStoreReport(input: PlanInput): readonly Planned<StoreReportOptions>[] {
  const { host, server } = input.machine;
  return host && server?.member ? [{ waitsFor: ['admin'], options: { tls: storeTls(input, 'admin') } }] : [];
}

export function planNodeReport({ machine, state }: PlanInput): readonly Planned<NodeReportOptions>[] {
  const options = {
    nodeName: machine.name,
    kubeconfig: state.kubeconfigOf(nodeCredential),
    stateDirectory: state.root,
  };
  return machine.host ? [{ ...apiClient, options }] : [];
}

export function planImageSync({ machine, state }: PlanInput): readonly Planned<ImageSyncOptions>[] {
  const options = { directory: state.sharedImages, kubeconfig: state.kubeconfig, serversFile: state.apiServers };
  return machine.host && machine.server ? [{ waitsFor: ['admin', 'apiserver'], options }] : [];
}
