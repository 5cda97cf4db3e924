/**
 * The records that servers share about backups. They lie in the store under `/flotilla/backups/`, which the API does not
 * serve: no node, pod or RBAC rule can reach it, and only servers have a certificate for the store. The settings are also
 * encrypted with a key derived from the cluster's CA key, so a snapshot of the store does not reveal them.
 */
import { createCipheriv, createDecipheriv, createPrivateKey, hkdfSync, randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { StateDirectory } from '@flotilla/cluster';
import { type EtcdClient, prefixRange } from '@flotilla/etcd-client';
import type { RepositoryAccess } from '../repository/access.ts';
import type { PodHook } from './hooks.ts';

export interface BackupSchedule {
  /** A Go duration. With `0`, only `flotilla backup now` takes backups. */
  readonly interval: string;
  /** Number of backups that are kept of the store, of the images and of each claim. */
  readonly keep: number;
  /** When the cluster began to use this repository, in milliseconds since the epoch. */
  readonly sinceMs: number;
  /** Set by a restore after which the original cluster may still run, and write to the same repository. */
  readonly isPaused: boolean;
}

export interface BackupSettings extends BackupSchedule {
  readonly access: RepositoryAccess;
  /** restic's ID of the repository. The same path on another server may hold a different one. */
  readonly repositoryId: string;
}

export interface BackupRun {
  readonly server: string;
  readonly startedMs: number;
  readonly state: 'running' | 'finished' | 'interrupted';
  /** A sentence for each thing that went wrong. */
  readonly failures: readonly string[];
}

export interface BackupHistory {
  readonly lastRun?: BackupRun | undefined;
  /** The start of the last run without a failure. */
  readonly lastSuccessMs?: number | undefined;
  /** The servers that could not open the repository since the last run, by name. */
  readonly unableServers?: Readonly<Record<string, { readonly atMs: number; readonly reason: string }>> | undefined;
}

export interface BackupRecords {
  readonly revision: number;
  readonly settings: BackupSettings | undefined;
  readonly history: BackupHistory;
  /** Post-backup hooks are listed here before the pre-backup hooks run, so that any server can run them after a crash. */
  readonly owedHooks: readonly PodHook[];
  /** The server that holds the lock, if any. */
  readonly lockHolder: string | undefined;
}

const prefix = '/flotilla/backups/';
export const allRecords = prefixRange(prefix);
export const recordKeys = {
  settings: `${prefix}settings`,
  history: `${prefix}history`,
  owedHooks: `${prefix}owed-hooks`,
  lock: `${prefix}lock`,
} as const;

export async function readRecords(
  etcd: EtcdClient,
  { state, signal }: { readonly state: StateDirectory; readonly signal: AbortSignal },
): Promise<BackupRecords> {
  const { header, kvs } = await etcd.kv.range(allRecords, { signal });
  const values = new Map(kvs.map(({ key, value }) => [Buffer.from(key).toString(), Buffer.from(value)]));
  const encrypted = values.get(recordKeys.settings);
  return {
    revision: header.revision,
    settings: encrypted && decryptSettings(encrypted, state),
    history: JSON.parse(values.get(recordKeys.history)?.toString() ?? '{}') as BackupHistory,
    owedHooks: JSON.parse(values.get(recordKeys.owedHooks)?.toString() ?? '[]') as readonly PodHook[],
    lockHolder: values.get(recordKeys.lock)?.toString(),
  };
}

const [cipherName, nonceBytes, tagBytes] = ['aes-256-gcm', 12, 16] as const;

function settingsKey({ pki }: StateDirectory): Buffer {
  const caKey = createPrivateKey(readFileSync(join(pki, 'ca.key'))).export({ type: 'pkcs8', format: 'der' });
  return Buffer.from(hkdfSync('sha256', caKey, '', 'flotilla backup settings', 32));
}

/** @returns the nonce, the ciphertext and the authentication tag */
export function encryptSettings(settings: BackupSettings, state: StateDirectory): Buffer {
  const nonce = randomBytes(nonceBytes);
  const cipher = createCipheriv(cipherName, settingsKey(state), nonce);
  return Buffer.concat([nonce, cipher.update(JSON.stringify(settings)), cipher.final(), cipher.getAuthTag()]);
}

function decryptSettings(bytes: Buffer, state: StateDirectory): BackupSettings {
  const decipher = createDecipheriv(cipherName, settingsKey(state), bytes.subarray(0, nonceBytes));
  decipher.setAuthTag(bytes.subarray(-tagBytes));
  const plain = Buffer.concat([decipher.update(bytes.subarray(nonceBytes, -tagBytes)), decipher.final()]);
  return JSON.parse(plain.toString()) as BackupSettings;
}
