/** The clients with which a server takes and restores backups, and the report that it publishes about them. */
import { type ApiClient, type ApiClientOptions, createApiClient, loadKubeconfig } from '@flotilla/api-client';
import { OperatingError, errorMessageOf, timeoutSignal } from '@flotilla/base';
import { type StateDirectory, readMachineRecord } from '@flotilla/cluster';
import { machinePorts } from '../../spec.ts';
import { publishStatusReport } from '../../trust/objects.ts';
import type { ServerStore } from '../cluster-snapshot.ts';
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

/** Completes a session with the administrator's client. */
export async function withApiClient<T>(
  context: Omit<BackupSession, 'api' | 'apiAccess'>,
  use: (session: BackupSession) => Promise<T>,
): Promise<T> {
  const loaded = await loadKubeconfig(context.state.kubeconfig);
  const record = readMachineRecord(context.state);
  // A backup must not be cut off when the virtual address, which the kubeconfig names, moves to another server.
  const hasVirtual = record?.settings.virtualAddress !== undefined;
  const apiAccess = hasVirtual ? { ...loaded, server: `https://${record.address}:${machinePorts.api}` } : loaded;
  const api = createApiClient({ ...apiAccess, transport: 'rest' });
  return await use({ ...context, api, apiAccess }).finally(() => api.close());
}

/** @throws OperatingError `NO_REPOSITORY` */
export function requireSettings({ settings }: BackupRecords): BackupSettings {
  if (settings) return settings;
  const advice = 'set one up with `flotilla backup schedule --repository REPO --password-file FILE`';
  throw new OperatingError('NO_REPOSITORY', `this cluster has no backup repository: ${advice}`);
}

/** Copies what `flotilla status` shows from the records to the API. It also does so after an interrupt, and never rejects. */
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
