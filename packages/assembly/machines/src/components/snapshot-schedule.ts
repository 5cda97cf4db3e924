/**
 * This component takes a server's scheduled snapshots of the store, and removes expired ones. It does neither while the
 * store has no quorum.
 */
import { rmSync } from 'node:fs';
import { createTaskGroup, repeat } from '@flotilla/base';
import { type Component, requireProvided } from '@flotilla/cluster';
import { listSnapshots, prepareSnapshotDirectory, snapshotFile } from '../snapshots/snapshot-files.ts';
import { planSnapshots, readSchedule, saveSnapshot } from '../snapshots/snapshots.ts';

export interface SnapshotScheduleOptions {
  readonly directory: string;
}

const periodMs = 20_000;

export const scheduledSnapshots: Component<SnapshotScheduleOptions> = {
  start({ directory }, context) {
    const { api, etcd } = requireProvided(context.shared.admin, "the administrator's client");
    const [logger, clock] = [context.logger(), context.clock];
    const group = createTaskGroup();
    const { signal } = group;
    const round = async (): Promise<void> => {
      const schedule = await readSchedule(api, signal);
      prepareSnapshotDirectory(directory);
      const plan = () => planSnapshots(listSnapshots(directory), schedule, clock.wallMs());
      if (plan().isDue) {
        const file = snapshotFile(directory, clock.wallMs());
        logger.info('saved a snapshot', { file, revision: await saveSnapshot(etcd, file, signal) });
      }
      for (const { file } of plan().expired) rmSync(file);
    };
    const warning = { logger, message: 'failed to take a scheduled snapshot' };
    group.run('snapshot schedule', () => repeat(round, { clock, signal, periodMs, initialDelayMs: periodMs, warning }));
    return Promise.resolve(group);
  },
};
