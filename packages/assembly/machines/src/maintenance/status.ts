/** Gathers what `flotilla status` shows of a cluster of machines, and says what is wrong with it. */
import { type ElectionStatus, type Node, configMaps, electionProblem, findCondition, nodes } from '@flotilla/api';
import { unlessNotFound } from '@flotilla/api-client';
import { durationMs, errorMessageOf, timeoutSignal } from '@flotilla/base';
import { type AdminClients, type MachineRecord, type RunningProcess, readRunning } from '@flotilla/cluster';
import { networkReport } from '@flotilla/cluster/network-report';
import { whyNotReady } from '@flotilla/cluster/node-lifecycle';
import { readElections } from '@flotilla/cluster/observe';
import { volumeProblems } from '@flotilla/cluster/volume-problems';
import { type BackupReport, backupProblems } from '../backup/schedule/timing.ts';
import { readSchedule } from '../backup/snapshots.ts';
import { openStore, withClients } from '../clients/clients.ts';
import { type MemberReport, nodeReport } from '../components/reports.ts';
import { observeMembers } from '../components/store-report.ts';
import { configProblems } from '../config/agreement.ts';
import { type MachineContext, requireRecord } from '../context.ts';
import { serverLabel } from '../set-up/leave.ts';
import { connectProblem } from '../set-up/preflight.ts';
import { machinePorts } from '../spec.ts';
import { processTitle } from '../supervisor/supervisor.ts';
import { newestGeneration, ownGeneration } from '../trust/generation.ts';
import { statusReport } from '../trust/objects.ts';
import { readRestoreProgress } from './restore-progress.ts';

export interface NodeStatus {
  readonly name: string;
  readonly role: MachineRecord['role'];
  readonly address: string;
  readonly version: string;
  /** Undefined if it is Ready. */
  readonly problem: string | undefined;
  readonly certificatesExpireMs: number | undefined;
  readonly lastSnapshotMs: number | undefined;
}

export interface ClusterStatus {
  /** A sentence each, causes before their effects. */
  readonly problems: readonly string[];
  readonly members: readonly MemberReport[];
  readonly elections: readonly ElectionStatus[];
  readonly nodes: readonly NodeStatus[];
  readonly lastBackupMs: number | undefined;
  /** Those of this machine, if it is part of the cluster. */
  readonly processes: readonly RunningProcess[];
}

const electionsTimeoutMs = 10_000;
const dayMs = 86_400_000;
/** A certificate of one year is renewed with 120 days left. */
const expiryWarningMs = 30 * dayMs;

const timeOf = (text: string | undefined): number | undefined => Date.parse(text ?? '') || undefined;

/** @param observed the members as they answer now. Default: as the leading server last published them. */
export async function clusterStatus(
  { api, access }: Pick<AdminClients, 'api' | 'access'>,
  { clock, signal }: Pick<MachineContext, 'clock' | 'signal'>,
  observed?: readonly MemberReport[],
): Promise<ClusterStatus> {
  const [{ items }, report, schedule, ofVolumes, asked] = await Promise.all([
    api.resource(nodes).list({ signal }),
    unlessNotFound(api.resource(configMaps).get(statusReport, { signal })),
    readSchedule(api, signal).catch(errorMessageOf),
    volumeProblems({ api, clock, signal }),
    readElections(access, AbortSignal.any([signal, timeoutSignal(electionsTimeoutMs)])).catch(errorMessageOf),
  ]);
  const members = observed ?? (JSON.parse(report?.data?.['members'] ?? '[]') as readonly MemberReport[]);
  const elections = typeof asked === 'string' ? [] : asked;
  const all = items.map(nodeStatus);
  const backups = JSON.parse(report?.data?.['backups'] ?? 'null') as BackupReport | null;
  const times = {
    nowMs: clock.wallMs(),
    snapshotIntervalMs: typeof schedule === 'string' ? 0 : (durationMs(schedule.interval) ?? 0),
  };
  const problems = [
    ...memberProblems(members),
    ...(typeof asked === 'string' ? [asked] : elections.flatMap((election) => electionProblem(election) ?? [])),
    ...nodeProblems(all, times),
    ...items.flatMap(networkProblems),
    ...configProblems(items),
    ...ofVolumes,
    ...(typeof schedule === 'string' ? [schedule] : []),
    ...(backups ? backupProblems(backups, times.nowMs) : []),
  ];
  return {
    problems,
    members,
    elections,
    nodes: all,
    lastBackupMs: timeOf(report?.data?.['lastBackup']),
    processes: [],
  };
}

/** Also works while no API server answers. A server asks the members itself. */
export async function machineStatus(context: MachineContext): Promise<ClusterStatus> {
  const { state } = context;
  const record = requireRecord(state);
  const isReplaced = record.role === 'server' && newestGeneration(state) > ownGeneration(state);
  const observed = isReplaced ? undefined : await askMembers(record, context);
  const status = await askCluster(record, context, observed);
  const blocked = record.role === 'server' ? await kubeletProblems(status.nodes, record) : [];
  const processes = readRunning(state.running)?.processes;
  const own = [
    ...(readRestoreProgress(state)?.isFinished === false
      ? ['`flotilla restore` has not brought back everything yet: unless it still runs, run it again']
      : []),
    ...(isReplaced
      ? ['the cluster was restored or recovered without this server: run `flotilla leave --force`, and join again']
      : []),
    ...(processes
      ? []
      : [
          'Flotilla does not run on this machine: start it with `systemctl start flotilla`, or without systemd `flotilla resume`',
        ]),
  ];
  const failing = (processes ?? [])
    .filter((one) => one.state !== 'ready')
    .map(({ name, lastExit }) => `${processTitle(record, name)} ${lastExit ?? 'is not ready'}: see ${state.log(name)}`);
  return { ...status, problems: [...own, ...status.problems, ...blocked, ...failing], processes: processes ?? [] };
}

async function askCluster(
  record: MachineRecord,
  context: MachineContext,
  observed: readonly MemberReport[] | undefined,
): Promise<ClusterStatus> {
  const members = observed ?? [];
  const withoutApi = {
    problems: memberProblems(members),
    members,
    elections: [],
    nodes: [],
    lastBackupMs: undefined,
    processes: [],
  };
  // No API server is ready then, and waiting for one takes half a minute.
  if (quorumProblem(members) !== undefined) return withoutApi;
  try {
    return await withClients(context, record, ({ api }, access) => clusterStatus({ api, access }, context, observed));
  } catch (error) {
    return { ...withoutApi, problems: [...withoutApi.problems, errorMessageOf(error)] };
  }
}

/** A node is Ready even if a firewall hides its kubelet, and `join` can't tell: only servers connect to that port. */
async function kubeletProblems(all: readonly NodeStatus[], { nodeName }: MachineRecord): Promise<readonly string[]> {
  const { kubelet: port } = machinePorts;
  // Only Flotilla's machines report their certificates.
  const machines = all.filter((node) => node.problem === undefined && node.certificatesExpireMs !== undefined);
  const checks = machines
    .filter(({ name }) => name !== nodeName)
    .map(async ({ name, address }) => {
      const problem = await connectProblem(address, port);
      return problem === undefined
        ? []
        : `the kubelet of ${name} can't be reached (${problem}), so logs, exec and metrics fail: open TCP port ${port} of ${address} for the servers`;
    });
  return (await Promise.all(checks)).flat();
}

/** Undefined on a worker, and if no member answers. */
async function askMembers(
  record: MachineRecord,
  context: MachineContext,
): Promise<readonly MemberReport[] | undefined> {
  const store = openStore(context, { record, first: record.address });
  if (!store) return undefined;
  const [asked] = await Promise.allSettled([observeMembers(store).finally(() => store.etcd.close())]);
  return asked.status === 'fulfilled' ? asked.value : undefined;
}

function nodeStatus(node: Node): NodeStatus {
  const { name, labels = {}, annotations = {} } = node.metadata;
  const isSilent = findCondition(node, 'Ready')?.status === 'Unknown';
  return {
    name,
    role: serverLabel in labels ? 'server' : 'worker',
    address: node.status?.addresses?.find(({ type }) => type === 'InternalIP')?.address ?? '',
    version: node.status?.nodeInfo?.kubeletVersion ?? '',
    problem:
      isSilent === true
        ? `it has stopped reporting; if its machine is gone for good, run \`flotilla node remove ${name}\``
        : whyNotReady(node),
    certificatesExpireMs: timeOf(annotations[nodeReport.certificatesExpire]),
    lastSnapshotMs: timeOf(annotations[nodeReport.lastSnapshot]),
  };
}

function networkProblems({ metadata: { name, annotations = {} } }: Node): readonly string[] {
  return Object.values(networkReport)
    .flatMap((annotation) => annotations[annotation] ?? [])
    .map(
      (problem) => `the network of ${name} needs a repair that fails, so traffic may be lost or unfiltered: ${problem}`,
    );
}

function quorumProblem(members: readonly MemberReport[]): string | undefined {
  const voters = members.filter(({ isLearner }) => !isLearner);
  const up = voters.filter(({ state }) => state !== 'down').length;
  if (voters.length === 0 || 2 * up > voters.length) return undefined;
  const remedy = 'bring servers back, or run `flotilla recover` on the one with the least lag';
  return `the store has lost its quorum (${up} of ${voters.length} voters answer): ${remedy}`;
}

function memberProblems(members: readonly MemberReport[]): readonly string[] {
  const quorum = quorumProblem(members);
  return [
    ...(quorum === undefined ? [] : [quorum]),
    ...members.flatMap(({ name, state, lag, errors }) => [
      ...(state === 'down' ? [`member ${name} does not answer`] : []),
      ...(state === 'no leader' ? [`member ${name} has no leader`] : []),
      ...(state === 'follower' && lag > 0 ? [`member ${name} lags by ${lag} entries`] : []),
      ...errors.map((error) => `member ${name} reports ${error}`),
    ]),
  ];
}

function nodeProblems(
  all: readonly NodeStatus[],
  { nowMs, snapshotIntervalMs }: { readonly nowMs: number; readonly snapshotIntervalMs: number },
): readonly string[] {
  return all.flatMap(({ name, problem, certificatesExpireMs = Infinity, lastSnapshotMs = Infinity }) => {
    if (problem !== undefined) return [`node ${name}: ${problem}`];
    const isOverdue = snapshotIntervalMs > 0 && nowMs - lastSnapshotMs > 2 * snapshotIntervalMs + 60_000;
    return [
      ...(certificatesExpireMs - nowMs < expiryWarningMs
        ? [`a certificate of ${name} expires soon and was not renewed: see its logs`]
        : []),
      ...(isOverdue ? [`${name} has missed its scheduled snapshots: see its logs`] : []),
    ];
  });
}
