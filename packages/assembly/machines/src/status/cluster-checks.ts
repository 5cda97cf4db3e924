/**
 * Contains the health checks for a cluster of machines: the checks common to all clusters, plus checks of the store
 * members, certificates, snapshots and backups.
 */
import {
  type Finding,
  type Node,
  type StatusReport,
  configMaps,
  isReady,
  nodeReport,
  nodes,
  persistentVolumes,
} from '@flotilla/api';
import { type ApiClient, unlessNotFound } from '@flotilla/api-client';
import { type BackupReport, backupFindings } from '@flotilla/backup/schedule';
import { durationMs, errorCodeOf, errorMessageOf } from '@flotilla/base';
import type { MachineRecord } from '@flotilla/cluster';
import { type CheckContext, commonChecks, runChecks } from '@flotilla/status';
import { claimBackupFindings } from '@flotilla/volumes';
import { readSchedule } from '../snapshots/snapshots.ts';
import { openStore } from '../clients/clients.ts';
import type { MemberReport } from '../components/reports.ts';
import { observeMembers } from '../components/store-report.ts';
import { configFindings } from '../config/agreement.ts';
import type { MachineContext } from '../context.ts';
import { statusReport } from '../trust/objects.ts';
import { checkVirtualAddress } from './virtual-address.ts';
import { tunnelFindings } from './tunnel-findings.ts';

const dayMs = 86_400_000;
/**
 * A certificate is reported if it expires within this time. A one-year certificate is normally renewed with 120 days
 * left, so its renewal is long overdue by then.
 */
const expiryWarningMs = 30 * dayMs;

/**
 * Runs all health checks for a cluster of machines, and returns the findings.
 * @param getMembers returns the current status of the store members
 * @throws the signal's reason if the signal is aborted
 */
export function checkMachines(
  given: Omit<CheckContext, 'clusterType'>,
  getMembers: () => Promise<readonly MemberReport[]>,
): Promise<StatusReport> {
  const context = { ...given, clusterType: 'machines' } as const;
  const { api, clock } = context;
  return runChecks(
    {
      "the store's members": async () => memberFindings(await getMembers()),
      ...commonChecks(context, (all) => [
        ...configFindings(all),
        ...tunnelFindings(all),
        ...all.flatMap((node) => certificateFindings(node, clock.wallMs())),
      ]),
      'the virtual address': (signal) => checkVirtualAddress({ ...context, signal }),
      'the snapshots': (signal) => checkSnapshots({ ...context, signal }),
      'the backups': async (signal) => {
        const report = JSON.parse((await readPublished(api, signal))['backups'] ?? 'null') as BackupReport | null;
        if (!report) return [];
        const volumes = report.schedule ? (await api.resource(persistentVolumes).list({ signal })).items : [];
        return [...volumes.flatMap(claimBackupFindings), ...backupFindings(report, clock.wallMs())];
      },
    },
    context,
  );
}

/** Returns the data of the ConfigMap `kube-system/flotilla-status`. */
export async function readPublished(api: ApiClient, signal: AbortSignal): Promise<Readonly<Record<string, string>>> {
  return (await unlessNotFound(api.resource(configMaps).get(statusReport, { signal })))?.data ?? {};
}

/**
 * Queries each store member for its status, which works without a quorum. Returns an empty list on a worker, or if the
 * cluster uses an external etcd. Rejects if no member responds.
 */
export async function askMembers(
  record: MachineRecord,
  context: Pick<MachineContext, 'state' | 'clock' | 'signal'>,
): Promise<readonly MemberReport[]> {
  const store = openStore(context, { record, first: record.address });
  return store ? await observeMembers(store).finally(() => store.etcd.close()) : [];
}

export function memberFindings(members: readonly MemberReport[]): readonly Finding[] {
  const voters = members.filter(({ isLearner }) => !isLearner);
  const up = voters.filter(({ state }) => state !== 'down').length;
  const quorumLost: Finding = {
    code: 'quorum-lost',
    subject: 'cluster',
    cause: `the store has lost its quorum (${up} of ${voters.length} voters answer)`,
    remedy: 'bring servers back, or run `flotilla recover` on the one with the least lag',
  };
  const ofMember = ({ name, state, lag, errors }: MemberReport): readonly Finding[] => {
    const remedy = `run \`flotilla status\` on ${name}, and check that the servers reach each other at TCP ports 2379 and 2380`;
    const found = (what: string, advice = remedy): Finding => ({
      code: 'member-unhealthy',
      subject: `member/${name}`,
      cause: `member ${name} ${what}`,
      remedy: advice,
    });
    return [
      ...(state === 'down' ? [found('does not answer')] : []),
      ...(state === 'no leader' ? [found('has no leader')] : []),
      ...(state === 'follower' && lag > 0 ? [found(`lags by ${lag} entries`)] : []),
      ...errors.map((error) => found(`reports ${error}`, 'see its log, and `etcdctl alarm list`')),
    ];
  };
  return [...(voters.length > 0 && 2 * up <= voters.length ? [quorumLost] : []), ...members.flatMap(ofMember)];
}

/**
 * Returns the timestamp in one of a Node's report annotations, in milliseconds since the epoch, or undefined if it is
 * missing.
 */
export function reportedTimeMs({ metadata }: Node, report: keyof typeof nodeReport): number | undefined {
  return Date.parse(metadata.annotations?.[nodeReport[report]] ?? '') || undefined;
}

function certificateFindings(node: Node, nowMs: number): readonly Finding[] {
  const { name } = node.metadata;
  if (!isReady(node) || (reportedTimeMs(node, 'certificatesExpire') ?? Infinity) - nowMs >= expiryWarningMs) return [];
  const cause = `a certificate of ${name} expires soon and was not renewed`;
  return [{ code: 'certificate-expiring', subject: `node/${name}`, cause, remedy: 'see its logs' }];
}

async function checkSnapshots({ api, clock, signal }: CheckContext): Promise<readonly Finding[]> {
  let intervalMs: number;
  try {
    intervalMs = durationMs((await readSchedule(api, signal)).interval) ?? 0;
  } catch (error) {
    if (errorCodeOf(error) !== 'INVALID_SCHEDULE') throw error;
    const remedy = 'correct it with `flotilla snapshot schedule`';
    return [{ code: 'snapshot-failing', subject: 'cluster', cause: errorMessageOf(error), remedy }];
  }
  if (intervalMs === 0) return [];
  const dueMs = clock.wallMs() - 2 * intervalMs - 60_000;
  const { items } = await api.resource(nodes).list({ signal });
  return items
    .filter((node) => isReady(node) && (reportedTimeMs(node, 'lastSnapshot') ?? Infinity) < dueMs)
    .map(({ metadata: { name } }) => ({
      code: 'snapshot-failing',
      subject: `node/${name}`,
      cause: `${name} has missed its scheduled snapshots`,
      remedy: 'see its logs',
    }));
}
