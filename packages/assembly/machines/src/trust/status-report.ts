/** Writes to the ConfigMap `kube-system/flotilla-status`, from which `flotilla status` reads what the servers know. */
import { configMaps } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { statusReport } from './objects.ts';

/** `members` is the JSON of `MemberReport[]`, `backups` that of `BackupReport`, and `lastBackup` a time. */
export async function publish(
  api: ApiClient,
  key: 'members' | 'backups' | 'lastBackup',
  value: string,
  signal: AbortSignal,
): Promise<void> {
  const patch = { type: 'application/merge-patch+json', body: { data: { [key]: value } } } as const;
  await api.resource(configMaps).patch(statusReport, patch, { signal });
}
