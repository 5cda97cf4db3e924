/**
 * Collects the data that `flotilla status` shows for a cluster of machines. Every wait has a timeout, because the
 * cluster may be unhealthy.
 */
import { dirname } from 'node:path';
import {
  type ElectionStatus,
  type Finding,
  type Node,
  type StatusReport,
  internalAddressOf,
  isReady,
  nodes,
  readTunnelReport,
  serverLabel,
} from '@flotilla/api';
import { errorCodeOf, errorMessageOf, timeoutSignal, unlessAborted, shellWord } from '@flotilla/base';
import { type MachineRecord, type RunningProcess, isPaused, readRunning } from '@flotilla/cluster';
import { readElections } from '@flotilla/cluster/observe';
import {
  type CheckContext,
  diskFindings,
  fetchStatus,
  measureDisks,
  mergeReports,
  runChecks,
  sortFindings,
} from '@flotilla/status';
import { hasIdentity, withClients } from '../clients/clients.ts';
import type { MemberReport } from '../components/reports.ts';
import { type MachineContext, requireRecord } from '../context.ts';
import { askMembers, checkMachines, memberFindings, readPublished, reportedTimeMs } from '../status/cluster-checks.ts';
import { addFirewallCommands } from '../status/firewall-remedies.ts';
import { describeLostData } from '../supervisor/read-spec.ts';
import { processTitle } from '../supervisor/supervisor.ts';
import { newestGeneration, ownGeneration } from '../trust/generation.ts';
import { checkBackupRepository } from './repository-status.ts';
import { readRestoreProgress } from './restore-progress.ts';

export interface NodeStatus {
  readonly name: string;
  readonly role: MachineRecord['role'];
  readonly address: string;
  readonly version: string;
  readonly isReady: boolean;
  /** True if the node sends to the other machines only through WireGuard. */
  readonly isEncrypted: boolean;
  readonly certificatesExpireMs: number | undefined;
  readonly lastSnapshotMs: number | undefined;
}

export interface ClusterStatus extends StatusReport {
  readonly members: readonly MemberReport[];
  readonly elections: readonly ElectionStatus[];
  readonly nodes: readonly NodeStatus[];
  readonly lastBackupMs: number | undefined;
  /** The Flotilla processes on this machine. Empty if the machine is not part of the cluster. */
  readonly processes: readonly RunningProcess[];
}

type StatusContext = Omit<CheckContext, 'clusterType' | 'triesKubeletPorts'>;

const identityTimeoutMs = 5_000;
const nothingRead = { findings: [], members: [], elections: [], nodes: [], lastBackupMs: undefined, processes: [] };

/**
 * Returns the status of the cluster. On a server, the checks run locally. Any other client requests them from an API
 * server. If that server is too old, the client runs the checks that its credentials allow.
 * @param observed on a server, the live status of the store members. Default: the status that the store leader's server
 *   last published.
 */
export async function clusterStatus(
  context: StatusContext,
  observed?: Promise<readonly MemberReport[]>,
): Promise<ClusterStatus> {
  const { api, access, timeoutMs, signal } = context;
  const limit = AbortSignal.any([signal, timeoutSignal(timeoutMs)]);
  const published = readPublished(api, limit);
  const getMembers = async (): Promise<readonly MemberReport[]> =>
    observed ?? (JSON.parse((await published)['members'] ?? '[]') as readonly MemberReport[]);
  // These reads supply the tables of `flotilla status`. Their failures are ignored here, because the health checks
  // already report the cause.
  const tables = Promise.allSettled([
    published,
    getMembers(),
    readElections(access, limit),
    api.resource(nodes).list({ signal: limit }),
  ]);
  const checks =
    (observed ? undefined : await askServer(context)) ??
    (await checkMachines({ ...context, triesKubeletPorts: observed !== undefined }, getMembers));
  const [report, members, elections, all] = await tables;
  return {
    ...checks,
    members: valueOf(members) ?? [],
    elections: valueOf(elections) ?? [],
    nodes: valueOf(all)?.items.map(nodeStatus) ?? [],
    lastBackupMs: Date.parse(valueOf(report)?.['lastBackup'] ?? '') || undefined,
    processes: [],
  };
}

function valueOf<T>(result: PromiseSettledResult<T>): T | undefined {
  return result.status === 'fulfilled' ? result.value : undefined;
}

/**
 * Requests the cluster checks from the API server. Returns undefined if the server does not offer these checks, or does
 * not allow this client to request them.
 */
async function askServer({ access, timeoutMs, signal }: StatusContext): Promise<StatusReport | undefined> {
  const late = timeoutSignal(timeoutMs);
  return await fetchStatus(access, AbortSignal.any([signal, late])).catch((error: unknown) => {
    signal.throwIfAborted();
    const reason = late.aborted ? `no answer within ${timeoutMs / 1000} s` : errorMessageOf(error);
    return { findings: [apiUnavailable(`the API server at ${access.server} did not check the cluster: ${reason}`)] };
  });
}

function apiUnavailable(cause: string): Finding {
  const remedy = 'run `flotilla status` on each server, and check that its TCP port 6443 is open';
  return { code: 'api-unavailable', subject: 'cluster', cause, remedy };
}

/**
 * Returns the status of the cluster and of this machine. Works even if no API server responds, because a server queries
 * the store members directly.
 * @param timeoutMs the timeout for finding an API server, and then again for the checks
 */
export async function machineStatus(context: MachineContext, timeoutMs: number): Promise<ClusterStatus> {
  const { state } = context;
  const record = requireRecord(state);
  const isReplaced = record.role === 'server' && newestGeneration(state) > ownGeneration(state);
  const checkOwnDisks = async (): Promise<readonly Finding[]> => {
    const paths = [state.root, dirname(state.store(record.nodeName)), state.volumes];
    const disks = await measureDisks(paths.map((path) => ({ path })));
    return disks.flatMap((disk) => diskFindings(record.nodeName, disk));
  };
  const [{ status, isDown }, ofDisks] = await Promise.all([
    askCluster(record, context, { isMember: record.role === 'server' && !isReplaced, timeoutMs }),
    runChecks({ "this machine's disks": checkOwnDisks }, { ...context, timeoutMs }),
  ]);
  const subject = `node/${record.nodeName}`;
  // The local disk check is only a fallback. The kubelet's report is preferred because it uses the eviction thresholds,
  // but a full disk may keep the kubelet from responding.
  const hasKubeletReported = status.findings.some((one) => one.subject === subject && one.code.startsWith('disk-'));
  const processes = readRunning(state.running)?.processes;
  const findings = [
    ...ownFindings(record, context, { isReplaced, processes }),
    ...(isReplaced || isDown ? [] : await identityFindings(record, status, context)),
    ...(hasKubeletReported ? [] : ofDisks.findings),
    ...(await addFirewallCommands(status.findings, { nodeName: record.nodeName, nodes: status.nodes })),
  ];
  const checked = ['this machine', ...(status.checked ?? [])];
  return { ...status, findings: sortFindings(findings), checked, processes: processes ?? [] };
}

/** Says how to rejoin, if the cluster serves but has revoked this machine's node. */
async function identityFindings(
  record: MachineRecord,
  status: ClusterStatus,
  context: MachineContext,
): Promise<readonly Finding[]> {
  const { nodeName, role } = record;
  if (status.nodes.some(({ name, isReady: isUp }) => name === nodeName && isUp)) return [];
  const signal = AbortSignal.any([context.signal, timeoutSignal(identityTimeoutMs)]);
  // The other checks report a cluster that does not answer.
  const [asked] = await Promise.allSettled([hasIdentity(record, { ...context, signal })]);
  if (valueOf(asked) !== false) return [];
  const cause = `the cluster no longer accepts the key of ${nodeName}, because its Node was deleted or its certificate has expired`;
  const command = role === 'server' ? '`flotilla init`' : '`flotilla join` with a string from `flotilla token create`';
  const remedy = `run ${command} on this machine: it rejoins under its name, with the data of its volumes`;
  return [{ code: 'node-revoked', subject: `node/${nodeName}`, cause, remedy }];
}

function ownFindings(
  record: MachineRecord,
  { state }: MachineContext,
  {
    isReplaced,
    processes,
  }: { readonly isReplaced: boolean; readonly processes: readonly RunningProcess[] | undefined },
): readonly Finding[] {
  const findings: Finding[] = [];
  const add = (code: Finding['code'], cause: string, remedy: string): void =>
    void findings.push({ code, subject: `node/${record.nodeName}`, cause, remedy });
  if (readRestoreProgress(state)?.isFinished === false)
    add(
      'restore-unfinished',
      '`flotilla restore` has not brought back everything yet',
      'unless it still runs, run it again',
    );
  if (isReplaced)
    add(
      'server-replaced',
      'the cluster was restored or recovered without this server',
      'run `flotilla leave --force`, and join again',
    );
  const obstacle = describeLostData(state, record);
  if (obstacle) add('member-unhealthy', obstacle.cause, obstacle.remedy);
  if (!processes)
    add(
      'not-running',
      'Flotilla does not run on this machine',
      'start it with `systemctl start flotilla`, or without systemd `flotilla resume`',
    );
  for (const { name, pid, state: phase, lastExit } of processes ?? []) {
    const title = processTitle(record, name);
    if (pid !== undefined && isPaused(pid))
      add('process-failing', `${title} is stopped by a signal`, `resume it with \`kill -CONT ${shellWord(pid)}\``);
    else if (phase !== 'ready')
      add('process-failing', `${title} ${lastExit ?? 'is not ready'}`, `see ${state.log(name)}`);
  }
  return findings;
}

const lacksQuorum = ({ findings }: StatusReport): boolean => findings.some(({ code }) => code === 'quorum-lost');

/** `isDown` is true if the store has no quorum or no API server is ready, but not if a server rejects this machine. */
async function askCluster(
  record: MachineRecord,
  context: MachineContext,
  { isMember, timeoutMs }: { readonly isMember: boolean; readonly timeoutMs: number },
): Promise<{ readonly status: ClusterStatus; readonly isDown: boolean }> {
  const { clock, signal } = context;
  const observed = isMember ? askMembers(record, context) : undefined;
  const [asked] = await Promise.allSettled([observed]);
  const members = valueOf(asked) ?? [];
  const findings =
    asked.status === 'rejected' ? silentStoreFindings(record, context, asked.reason) : memberFindings(members);
  const withoutApi = { ...nothingRead, findings, members };
  // Without a quorum no API server can be ready, so there is no point in looking for one.
  if (lacksQuorum(withoutApi)) return { status: withoutApi, isDown: true };
  const search = new AbortController();
  const timer = clock.after(timeoutMs, () => search.abort());
  try {
    const asking = withClients(context, record, async ({ api }, access) => {
      timer.cancel();
      search.signal.throwIfAborted();
      const [status, ofRepository] = await Promise.all([
        clusterStatus({ api, access, timeoutMs, clock, signal }, observed),
        isMember ? checkBackupRepository(context, timeoutMs) : { findings: [] },
      ]);
      return { ...status, ...mergeReports([status, ofRepository]) };
    });
    const status = await unlessAborted(asking, search.signal);
    return { status, isDown: lacksQuorum(status) };
  } catch (error) {
    signal.throwIfAborted();
    const cause = search.signal.aborted ? `no API server is ready within ${timeoutMs / 1000} s` : errorMessageOf(error);
    const isDown = search.signal.aborted || errorCodeOf(error) === 'CLUSTER_UNREACHABLE';
    return { status: { ...withoutApi, findings: [...withoutApi.findings, apiUnavailable(cause)] }, isDown };
  } finally {
    timer.cancel();
  }
}

function silentStoreFindings(
  { nodeName }: MachineRecord,
  { state }: MachineContext,
  error: unknown,
): readonly Finding[] {
  // `ownFindings` reports a member that does not run.
  const member = readRunning(state.running)?.processes.find(({ name }) => name === nodeName);
  if (member?.state !== 'ready') return [];
  const cause = `the store does not answer, although its member on ${nodeName} has not exited (${errorMessageOf(error)})`;
  const remedy = `see ${state.log(nodeName)}, and check its disk and TCP port 2379; if process ${member.pid} hangs, kill it, and it restarts`;
  return [{ code: 'member-unhealthy', subject: `member/${nodeName}`, cause, remedy }];
}

function nodeStatus(node: Node): NodeStatus {
  const { name, labels = {} } = node.metadata;
  return {
    name,
    role: serverLabel in labels ? 'server' : 'worker',
    address: internalAddressOf(node) ?? '',
    version: node.status?.nodeInfo?.kubeletVersion ?? '',
    isReady: isReady(node),
    isEncrypted: readTunnelReport(node)?.stage === 'sending',
    certificatesExpireMs: reportedTimeMs(node, 'certificatesExpire'),
    lastSnapshotMs: reportedTimeMs(node, 'lastSnapshot'),
  };
}
