/**
 * What machines publish for `flotilla status`, so that a kubeconfig is enough for it: annotations on each Node, and the
 * ConfigMap `kube-system/flotilla-status` for the cluster.
 */
import { configMaps } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { statusReport } from '../../trust/objects.ts';

/** Their values are RFC 3339 times. */
export const nodeReport = {
  certificatesExpire: 'flotilla.dev/certificates-expire',
  lastSnapshot: 'flotilla.dev/last-snapshot',
} as const;

export interface MemberReport {
  readonly name: string;
  readonly address: string;
  readonly isLearner: boolean;
  readonly state: 'leader' | 'follower' | 'no leader' | 'down';
  /** Entries that it has applied fewer than the member that is furthest; 0 while it keeps up. */
  readonly lag: number;
  /** Alarms, such as NOSPACE. */
  readonly errors: readonly string[];
}

/** `members` is the JSON of `MemberReport[]`, and `lastBackup` a time. */
export async function publish(
  api: ApiClient,
  key: 'members' | 'lastBackup',
  value: string,
  signal: AbortSignal,
): Promise<void> {
  const patch = { type: 'application/merge-patch+json', body: { data: { [key]: value } } } as const;
  await api.resource(configMaps).patch(statusReport, patch, { signal });
}
