/**
 * Defines and reads the backup records that all servers share. The records are kept in the store under
 * `/flotilla/backups/`. The API does not serve that prefix, so no node, pod or RBAC rule can reach them, and only
 * servers have a client certificate for the store. The settings are also encrypted with a key derived from the
 * cluster's CA key, so a snapshot of the store does not reveal them.
 */
import { createCipheriv, createDecipheriv, createPrivateKey, hkdfSync, randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { type EtcdClient, prefixRange } from '@flotilla/store-client';
import type { RepositoryAccess } from '../repository/access.ts';
import type { DataPart } from '../repository/check.ts';
import type { RetentionPolicy } from '../repository/retention.ts';
import type { PodHook } from './hooks.ts';

export interface KeyDirectory {
  /** The directory of the cluster's `ca.crt` and `ca.key`. */
  readonly pki: string;
}

/** The part of the schedule that the user chooses. */
export interface ScheduleOptions extends RetentionPolicy {
  /**
   * The time between scheduled backups, as a Go duration. `0` disables scheduled backups, so that only
   * `flotilla backup now` takes them.
   */
  readonly interval: string;
  /** The time of day to which backups are aligned, as `HH:MM` in UTC. */
  readonly at?: string | undefined;
  /** The total time that a run waits for one namespace, as a Go duration. Default: see `maxWaitMs`. */
  readonly maxWait?: string | undefined;
}

export interface BackupSchedule extends ScheduleOptions {
  /** When `at` was last set. Earlier occurrences of that time of day don't count as missed. */
  readonly alignedMs?: number | undefined;
  /** When the cluster began to use this repository, in milliseconds since the epoch. */
  readonly sinceMs: number;
  /**
   * True if backups are paused. A restore sets this if the original cluster may still be running and writing to the
   * same repository.
   */
  readonly isPaused: boolean;
}

export interface BackupSettings extends BackupSchedule {
  readonly access: RepositoryAccess;
  /**
   * The ID that restic gave the repository. It is checked because the same path may contain a different repository on
   * another server.
   */
  readonly repositoryId: string;
}

export interface BackupRun {
  readonly server: string;
  readonly startedMs: number;
  readonly state: 'running' | 'finished' | 'interrupted';
  /** A message for each failure that is not in a claim's record. */
  readonly failures: readonly string[];
}

export interface BackupHistory {
  readonly lastRun?: BackupRun | undefined;
  /** The start time of the last backup run that had no failures, in milliseconds since the epoch. */
  readonly lastSuccessMs?: number | undefined;
  /** The last part of the repository that was read back without errors. */
  readonly verifiedPart?: DataPart | undefined;
  /** The servers that have failed to open the repository since the last backup run, keyed by server name. */
  readonly unableServers?: Readonly<Record<string, { readonly atMs: number; readonly reason: string }>> | undefined;
}

export interface BackupRecords {
  readonly revision: number;
  readonly settings: BackupSettings | undefined;
  readonly history: BackupHistory;
  /**
   * The post-backup hooks that still have to run. They are recorded before the pre-backup hooks start, so that any
   * server can run them after a crash.
   */
  readonly owedHooks: readonly PodHook[];
  /** The name of the server that holds the backup lock, if any. */
  readonly lockHolder: string | undefined;
}

const prefix = '/flotilla/backups/';
export const allRecords = prefixRange(prefix);
export const recordKeys = {
  settings: `${prefix}settings`,
  history: `${prefix}history`,
  /** The prefix of one key for each pod. */
  owedHooks: `${prefix}owed-hooks/`,
  cancel: `${prefix}cancel`,
  lock: `${prefix}lock`,
} as const;

export async function readRecords(
  etcd: EtcdClient,
  { state, signal }: { readonly state: KeyDirectory; readonly signal: AbortSignal },
): Promise<BackupRecords> {
  const { header, kvs } = await etcd.kv.range(allRecords, { signal });
  const values = new Map(kvs.map(({ key, value }) => [Buffer.from(key).toString(), Buffer.from(value)]));
  const encrypted = values.get(recordKeys.settings);
  return {
    revision: header.revision,
    settings: encrypted && decryptSettings(encrypted, state),
    history: JSON.parse(values.get(recordKeys.history)?.toString() ?? '{}') as BackupHistory,
    owedHooks: [...values]
      .filter(([key]) => key.startsWith(recordKeys.owedHooks))
      .map(([, value]) => JSON.parse(value.toString()) as PodHook),
    lockHolder: values.get(recordKeys.lock)?.toString(),
  };
}

const [cipherName, nonceBytes, tagBytes] = ['aes-256-gcm', 12, 16] as const;

function settingsKey({ pki }: KeyDirectory): Buffer {
  const caKey = createPrivateKey(readFileSync(join(pki, 'ca.key'))).export({ type: 'pkcs8', format: 'der' });
  return Buffer.from(hkdfSync('sha256', caKey, '', 'flotilla backup settings', 32));
}

/**
 * Encrypts the backup settings with a key derived from the cluster's CA key.
 * @returns the nonce, the ciphertext and the authentication tag, concatenated
 */
export function encryptSettings(settings: BackupSettings, state: KeyDirectory): Buffer {
  const nonce = randomBytes(nonceBytes);
  const cipher = createCipheriv(cipherName, settingsKey(state), nonce);
  return Buffer.concat([nonce, cipher.update(JSON.stringify(settings)), cipher.final(), cipher.getAuthTag()]);
}

function decryptSettings(bytes: Buffer, state: KeyDirectory): BackupSettings {
  const decipher = createDecipheriv(cipherName, settingsKey(state), bytes.subarray(0, nonceBytes));
  decipher.setAuthTag(bytes.subarray(-tagBytes));
  const plain = Buffer.concat([decipher.update(bytes.subarray(nonceBytes, -tagBytes)), decipher.final()]);
  return JSON.parse(plain.toString()) as BackupSettings;
}
