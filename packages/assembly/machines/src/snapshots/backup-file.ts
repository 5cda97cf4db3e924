/**
 * Defines, assembles and opens the content of a cluster backup: a manifest, the cluster's keys under `pki/`, and a
 * snapshot of the store.
 */
import { createHash } from 'node:crypto';
import { createReadStream, existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import type { ScheduleOptions } from '@flotilla/backup/schedule';
import { OperatingError, isRecord, errorMessageOf } from '@flotilla/base';
import { anyList, anyNumber, anyText, checkDocument, openRecord, optional } from '@flotilla/base/schema';
import { snapshotStatus } from '@flotilla/store-server';
import { type ClusterSettings, type StateDirectory, clusterKeyFiles, writeKeyFile } from '@flotilla/cluster';
import { type Archive, type Members, type Unpacking, readArchive } from './archive.ts';

const format = 1;
const manifestName = 'backup.json';
export const snapshotName = 'snapshot.db';

/**
 * The key files that go into a backup. The store's keys are excluded: a restored cluster gets a new store with a new
 * CA, which rejects the servers of the old cluster.
 */
const keyFiles = clusterKeyFiles.filter((name) => !/^(store|datastore)\b/.test(name));

export interface BackupManifest {
  readonly takenAt: string;
  readonly settings: ClusterSettings;
  readonly tlsSans: readonly string[];
  /**
   * The revision of the external etcd from which the snapshot was copied, if the cluster uses one. The snapshot itself
   * does not preserve that etcd's revisions.
   */
  readonly datastoreRevision?: number | undefined;
  /** The cluster's backup schedule. Present only in backups that are stored in a restic repository. */
  readonly schedule?: ScheduleOptions | undefined;
}

const manifestSchema = openRecord<BackupManifest>({
  takenAt: anyText,
  settings: openRecord<ClusterSettings>({
    podCidr: anyText,
    serviceCidr: anyText,
    virtualAddress: optional(anyText),
  }),
  tlsSans: anyList(anyText),
  datastoreRevision: optional(anyNumber),
  schedule: optional(
    openRecord<ScheduleOptions>({
      interval: anyText,
      at: optional(anyText),
      maxWait: optional(anyText),
      keep: anyNumber,
      keepWeekly: optional(anyNumber),
      keepMonthly: optional(anyNumber),
    }),
  ),
});

/** A backup that has been decrypted and verified. */
export interface OpenedBackup extends BackupManifest {
  readonly id: string;
  readonly directory: string;
  readonly revision: number;
}

/**
 * Writes the manifest into `directory`, and returns all files that make up the backup.
 * @param directory a private directory that already contains the snapshot
 */
export function gatherMembers(state: StateDirectory, manifest: BackupManifest, directory: string): Members {
  writeFileSync(join(directory, manifestName), `${JSON.stringify({ format, ...manifest }, undefined, 2)}\n`);
  const own = [manifestName, snapshotName].map((name) => [name, join(directory, name)] as const);
  const keys = keyFiles.map((name) => [`pki/${name}`, join(state.pki, name)] as const);
  return new Map([...own, ...keys.filter(([, path]) => existsSync(path))]);
}

/** A source from which a backup can be extracted: a backup file, or a backup in a restic repository. */
interface BackupSource {
  readonly id: string;
  /** The name of the backup in error messages. */
  readonly title: string;
  unpack(unpacking: Unpacking): Promise<void>;
}

/**
 * Decrypts a backup file into `directory` and verifies it.
 * @throws OperatingError `WRONG_PASSPHRASE` if the passphrase is wrong, and the errors of `openBackup`
 */
export async function openBackupFile(archive: Archive, directory: string): Promise<OpenedBackup> {
  const unpack = (unpacking: Unpacking): Promise<void> => readArchive(archive, unpacking);
  return await openBackup({ id: await backupId(archive.file), title: archive.file, unpack }, directory);
}

/**
 * Extracts a backup into `directory`, and verifies its manifest and snapshot.
 * @throws OperatingError `BACKUP_DAMAGED` or `SNAPSHOT_DAMAGED` if the content is incomplete or invalid, or
 *   `BACKUP_TOO_NEW` if the format is from a newer version
 */
export async function openBackup(source: BackupSource, directory: string): Promise<OpenedBackup> {
  const { id, title } = source;
  await source.unpack({ directory, names: [manifestName, snapshotName, ...keyFiles.map((name) => `pki/${name}`)] });
  const missing = [manifestName, snapshotName, 'pki/ca.key'].find((name) => !existsSync(join(directory, name)));
  if (missing !== undefined)
    throw new OperatingError('BACKUP_DAMAGED', `${title} is not a backup of Flotilla: it has no ${missing}`);
  const manifest = parseManifest(readFileSync(join(directory, manifestName), 'utf8'), title);
  const { revision } = await snapshotStatus(join(directory, snapshotName));
  return { ...manifest, id, directory, revision };
}

/**
 * Parses and validates the manifest of a backup.
 * @param title the name of the backup in error messages
 * @throws OperatingError `BACKUP_DAMAGED` if the manifest is invalid, or `BACKUP_TOO_NEW` if its format is from a newer
 *   version
 */
export function parseManifest(text: string, title: string): BackupManifest {
  const invalid = `${title} has an invalid ${manifestName}`;
  let content: unknown;
  try {
    content = JSON.parse(text);
  } catch (cause) {
    throw new OperatingError('BACKUP_DAMAGED', invalid, { cause });
  }
  if (isRecord(content) && typeof content['format'] === 'number' && content['format'] > format) {
    throw new OperatingError(
      'BACKUP_TOO_NEW',
      `${title} was written by a newer Flotilla: restore it with that version`,
    );
  }
  const { value, problems } = checkDocument(manifestSchema, content);
  if (problems.length > 0) throw new OperatingError('BACKUP_DAMAGED', invalid);
  return value;
}

export async function installKeys({ directory }: OpenedBackup, state: StateDirectory): Promise<void> {
  for (const name of keyFiles) {
    const file = join(directory, 'pki', name);
    if (existsSync(file)) await writeKeyFile(join(state.pki, name), readFileSync(file, 'utf8'));
  }
}

/**
 * Returns a unique ID for a backup file without needing its passphrase. The ID is a hash of the first bytes, which
 * contain a random salt.
 * @throws OperatingError `BACKUP_DAMAGED` if the file cannot be read
 */
export async function backupId(file: string): Promise<string> {
  const start = await buffer(createReadStream(file, { end: 1023 })).catch((cause: unknown) => {
    throw new OperatingError('BACKUP_DAMAGED', `${file} can't be read: ${errorMessageOf(cause)}`, { cause });
  });
  return createHash('sha256').update(start).digest('hex');
}
