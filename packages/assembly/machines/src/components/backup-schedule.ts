/**
 * This component starts scheduled backups, and cleans up after a backup whose server has died. It runs on every server,
 * and the backup lock selects the server that does the work. Without a schedule, it only keeps one watch open on the
 * store, and does not load the backup code.
 */
import { type BackupRecords, allRecords, msUntilDue, needsCleanup, readRecords } from '@flotilla/backup/schedule';
import { Wakeup, createTaskGroup, timeoutSignal, repeat } from '@flotilla/base';
import { type Component, requireProvided, readMachineRecord, stateDirectoryAt } from '@flotilla/cluster';
import type { EtcdClient } from '@flotilla/store-client';

export interface BackupScheduleOptions {
  readonly nodeName: string;
  readonly stateDirectory: string;
  /** True if the cluster is stored in an external etcd. */
  readonly isDatastore: boolean;
}

/** The delay after a failure, and between attempts to reach a pod in order to run its post-backup hook. */
const periodMs = 10_000;
/**
 * The longest wait before the time of the next backup is recalculated. The limit is needed because the wall clock may
 * jump.
 */
const longestWaitMs = 600_000;

export const backupSchedule: Component<BackupScheduleOptions> = {
  start({ nodeName: server, stateDirectory, isDatastore }, context) {
    const admin = requireProvided(context.shared.admin, "the administrator's client");
    const { clock, env } = context;
    const [logger, state, group] = [context.logger(), stateDirectoryAt(stateDirectory), createTaskGroup()];
    const { signal } = group;
    const wakeup = new Wakeup();
    /** The start time of the last backup run, and the monotonic time at which this server observed that start. */
    let seen: { readonly startedMs: number | undefined; readonly atMs?: number } | undefined;

    function dueInMs(records: BackupRecords): number {
      const startedMs = records.history.lastRun?.startedMs;
      if (!seen || startedMs === undefined) seen = { startedMs };
      else if (seen.startedMs !== startedMs) seen = { startedMs, atMs: clock.monotonicMs() };
      const sinceLastRunMs = seen.atMs === undefined ? undefined : clock.monotonicMs() - seen.atMs;
      return msUntilDue(records, { server, nowMs: clock.wallMs(), sinceLastRunMs });
    }

    async function step(): Promise<void> {
      const records = await readRecords(admin.etcd, { state, signal });
      const waitMs = dueInMs(records);
      if (records.lockHolder !== undefined || (waitMs > 0 && !needsCleanup(records))) {
        const isIdle = records.lockHolder !== undefined || waitMs === Infinity;
        await awaitChange(
          admin.etcd,
          records,
          isIdle ? [signal] : [signal, timeoutSignal(Math.min(waitMs, longestWaitMs))],
        );
        // The records are read again without a pause.
        return wakeup.wake();
      }
      // No backup is taken until `flotilla restore` has marked the machine record as complete, because until then the
      // schedule is still the old cluster's.
      if (readMachineRecord(state)?.isComplete === true) {
        const [{ runScheduledWork }, { withApiClient }] = await Promise.all([
          import('@flotilla/backup'),
          import('../snapshots/backup-host.ts'),
        ]);
        const report = (progress: string): void => logger.info('scheduled backup', { progress });
        await withApiClient({ state, clock, env, signal, report, server, etcd: admin.etcd, isDatastore }, (session) =>
          runScheduledWork(session, (present) => dueInMs(present) === 0),
        );
      }
    }

    const warning = { logger, message: 'failed to follow the backup schedule' };
    group.run('backup schedule', () => repeat(step, { clock, signal, periodMs, wakeup, warning }));
    return Promise.resolve(group);
  },
};

/** Resolves when a backup record in the store changes, or when one of the signals is aborted. */
async function awaitChange(etcd: EtcdClient, { revision }: BackupRecords, signals: AbortSignal[]): Promise<void> {
  const signal = AbortSignal.any(signals);
  try {
    for await (const { type } of etcd.watch({ ...allRecords, startRevision: revision + 1, signal })) {
      if (type === 'events') return;
    }
  } catch (error) {
    if (!signal.aborted) throw error;
  }
}
