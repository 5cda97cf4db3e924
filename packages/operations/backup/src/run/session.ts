/**
 * Defines what a server must provide to take and restore backups, and publishes the backup report for
 * `flotilla status`.
 */
import type { ApiClient, ApiClientOptions } from '@flotilla/api-client';
import { OperatingError, errorMessageOf, timeoutSignal } from '@flotilla/base';
import { type EtcdClient } from '@flotilla/store-client';
import type { ResticContext } from '../repository/restic.ts';
import {
  type BackupRecords,
  type BackupSettings,
  type KeyDirectory,
  type ScheduleOptions,
  readRecords,
} from '../schedule/records.ts';
import type { BackupReport } from '../schedule/timing.ts';

export interface ServerContext extends ResticContext {
  readonly state: {
    /** A directory on the disk that holds the cluster's data. */
    readonly root: string;
    /** The directory of the image library that all machines share. */
    readonly sharedImages: string;
  } & KeyDirectory;
}

/** The steps of a backup that depend on how the cluster was assembled. */
export interface BackupHost {
  /**
   * Prepares a tar archive from which the cluster can be set up again, with a snapshot of the store and the keys. The
   * archive can be opened until `use` settles.
   * @param details is recorded in the archive; `takenAt` is an RFC 3339 time
   */
  withClusterArchive(
    session: BackupSession,
    details: { readonly takenAt: string; readonly schedule: ScheduleOptions },
    use: (open: () => AsyncIterable<Uint8Array>) => Promise<void>,
  ): Promise<void>;
  /** Saves a value for `flotilla status`: a `BackupReport` as JSON, or the RFC 3339 time of the last complete backup. */
  publishStatus(api: ApiClient, key: 'backups' | 'lastBackup', value: string, signal: AbortSignal): Promise<void>;
}

export interface BackupSession extends ServerContext {
  readonly host: BackupHost;
  readonly etcd: EtcdClient;
  /** This server's node name. */
  readonly server: string;
  readonly api: ApiClient;
  readonly apiAccess: Pick<ApiClientOptions, 'server' | 'tls' | 'token'>;
}

const publishTimeoutMs = 10_000;

/**
 * Returns the cluster's backup settings.
 * @throws OperatingError `NO_REPOSITORY` if no backup repository is configured
 */
export function requireSettings({ settings }: BackupRecords): BackupSettings {
  if (settings) return settings;
  const advice = 'set one up with `flotilla backup schedule --repository REPO --password-file FILE`';
  throw new OperatingError('NO_REPOSITORY', `this cluster has no backup repository: ${advice}`);
}

/**
 * Publishes the backup status from the store's backup records to the API, where `flotilla status` reads it. It runs
 * even if the backup was interrupted, and never rejects.
 */
export async function publishReport({ api, etcd, host, state, report }: BackupSession): Promise<void> {
  const signal = timeoutSignal(publishTimeoutMs);
  try {
    const { settings, history, owedHooks } = await readRecords(etcd, { state, signal });
    const published: BackupReport = {
      ...history,
      schedule: settings && {
        interval: settings.interval,
        at: settings.at,
        alignedMs: settings.alignedMs,
        keep: settings.keep,
        sinceMs: settings.sinceMs,
        isPaused: settings.isPaused,
      },
      podsAwaitingHook: owedHooks.map(({ pod }) => `${pod.namespace}/${pod.name}`),
    };
    await host.publishStatus(api, 'backups', JSON.stringify(published), signal);
    if (history.lastSuccessMs !== undefined && history.lastSuccessMs === history.lastRun?.startedMs)
      await host.publishStatus(api, 'lastBackup', new Date(history.lastSuccessMs).toISOString(), signal);
  } catch (error) {
    report(`\`flotilla status\` will not show the present state of backups: ${errorMessageOf(error)}`);
  }
}
