/**
 * Defines the clients that a server uses to take and restore backups, and publishes the backup report for
 * `flotilla status`.
 */
import { type ApiClient, type ApiClientOptions, createApiClient, loadKubeconfig } from '@flotilla/api-client';
import { OperatingError, errorMessageOf, timeoutSignal } from '@flotilla/base';
import { type StateDirectory, readMachineRecord } from '@flotilla/cluster';
import { machinePorts } from '../../../../assembly/machines/src/spec.ts';
import { publishStatusReport } from '../../../../assembly/machines/src/trust/objects.ts';
import type { ServerStore } from '../../../../assembly/machines/src/snapshots/cluster-snapshot.ts';
import type { ResticContext } from '../repository/restic.ts';
import { type BackupRecords, type BackupSettings, readRecords } from '../schedule/records.ts';
import type { BackupReport } from '../schedule/timing.ts';

export interface ServerContext extends ResticContext {
  readonly state: StateDirectory;
}

export interface BackupSession extends ServerContext, ServerStore {
  /** This server's node name. */
  readonly server: string;
  readonly api: ApiClient;
  readonly apiAccess: Pick<ApiClientOptions, 'server' | 'tls' | 'token'>;
}

const publishTimeoutMs = 10_000;

/**
 * Adds an API client with the administrator's credentials to `context`, and calls `use` with the resulting backup
 * session.
 */
export async function withApiClient<T>(
  context: Omit<BackupSession, 'api' | 'apiAccess'>,
  use: (session: BackupSession) => Promise<T>,
): Promise<T> {
  const loaded = await loadKubeconfig(context.state.kubeconfig);
  const record = readMachineRecord(context.state);
  // The kubeconfig points to the virtual address, if there is one. The server's own address is used instead, so that a
  // backup is not interrupted when the virtual address moves to another server.
  const hasVirtual = record?.settings.virtualAddress !== undefined;
  const apiAccess = hasVirtual ? { ...loaded, server: `https://${record.address}:${machinePorts.api}` } : loaded;
  const api = createApiClient({ ...apiAccess, transport: 'rest' });
  return await use({ ...context, api, apiAccess }).finally(() => api.close());
}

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
export async function publishReport({ api, etcd, state, report }: BackupSession): Promise<void> {
  const signal = timeoutSignal(publishTimeoutMs);
  try {
    const { settings, history, owedHooks } = await readRecords(etcd, { state, signal });
    const published: BackupReport = {
      ...history,
      schedule: settings && {
        interval: settings.interval,
        keep: settings.keep,
        sinceMs: settings.sinceMs,
        isPaused: settings.isPaused,
      },
      podsAwaitingHook: owedHooks.map(({ pod }) => `${pod.namespace}/${pod.name}`),
    };
    await publishStatusReport(api, 'backups', JSON.stringify(published), signal);
    if (history.lastSuccessMs !== undefined && history.lastSuccessMs === history.lastRun?.startedMs)
      await publishStatusReport(api, 'lastBackup', new Date(history.lastSuccessMs).toISOString(), signal);
  } catch (error) {
    report(`\`flotilla status\` will not show the present state of backups: ${errorMessageOf(error)}`);
  }
}
