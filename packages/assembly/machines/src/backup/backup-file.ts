/** The content of a backup: a manifest, the cluster's keys under `pki/`, and a snapshot of the store. */
import { createHash } from 'node:crypto';
import { createReadStream, existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { OperatingError, isRecord, errorMessageOf } from '@flotilla/base';
import { anyList, anyNumber, anyText, checkDocument, openRecord, optional } from '@flotilla/base/schema';
import { snapshotStatus } from '@flotilla/brain';
import { type ClusterSettings, type StateDirectory, clusterKeyFiles, writeKeyFile } from '@flotilla/cluster';
import { type Archive, type Members, type Unpacking, readArchive } from './archive.ts';

const format = 1;
const manifestName = 'backup.json';
export const snapshotName = 'snapshot.db';

/** A restored cluster has a store of its own with a new CA, which refuses the servers from before. */
const keyFiles = clusterKeyFiles.filter((name) => !/^(store|datastore)\b/.test(name));

export interface BackupManifest {
  readonly takenAt: string;
  readonly settings: ClusterSettings;
  readonly tlsSans: readonly string[];
  /** Present if the snapshot was copied from an existing etcd, whose revisions it does not keep. */
  readonly datastoreRevision?: number | undefined;
  /** Present in a backup in a restic repository. */
  readonly schedule?: { readonly interval: string; readonly keep: number } | undefined;
}

const manifestSchema = openRecord<BackupManifest>({
  takenAt: anyText,
  settings: openRecord<ClusterSettings>({
    podCidr: anyText,
    serviceCidr: anyText,
    virtualAddress: optional(anyText, undefined),
  }),
  tlsSans: anyList(anyText),
  datastoreRevision: optional(anyNumber, undefined),
  schedule: optional(
    openRecord<NonNullable<BackupManifest['schedule']>>({ interval: anyText, keep: anyNumber }),
    undefined,
  ),
});

/** A backup that has been decrypted and verified. */
export interface OpenedBackup extends BackupManifest {
  readonly id: string;
  readonly directory: string;
  readonly revision: number;
}

/** Writes the manifest, and returns all files of a backup. @param directory a private one that has the snapshot */
export function gatherMembers(state: StateDirectory, manifest: BackupManifest, directory: string): Members {
  writeFileSync(join(directory, manifestName), `${JSON.stringify({ format, ...manifest }, undefined, 2)}\n`);
  const own = [manifestName, snapshotName].map((name) => [name, join(directory, name)] as const);
  const keys = keyFiles.map((name) => [`pki/${name}`, join(state.pki, name)] as const);
  return new Map([...own, ...keys.filter(([, path]) => existsSync(path))]);
}

/** A backup file, or a backup in a repository. */
interface BackupSource {
  readonly id: string;
  /** Names it in messages. */
  readonly title: string;
  unpack(unpacking: Unpacking): Promise<void>;
}

/** @throws OperatingError `WRONG_PASSPHRASE`, and what `openBackup` throws */
export async function openBackupFile(archive: Archive, directory: string): Promise<OpenedBackup> {
  const unpack = (unpacking: Unpacking): Promise<void> => readArchive(archive, unpacking);
  return await openBackup({ id: await backupId(archive.file), title: archive.file, unpack }, directory);
}

/** @throws OperatingError `BACKUP_DAMAGED`, `BACKUP_TOO_NEW`, `SNAPSHOT_DAMAGED` */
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

/** @param title names the backup in messages. @throws OperatingError `BACKUP_DAMAGED`, `BACKUP_TOO_NEW` */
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

/** Identifies a backup without its passphrase: the first bytes hold a random salt. @throws OperatingError `BACKUP_DAMAGED` */
export async function backupId(file: string): Promise<string> {
  const start = await buffer(createReadStream(file, { end: 1023 })).catch((cause: unknown) => {
    throw new OperatingError('BACKUP_DAMAGED', `${file} can't be read: ${errorMessageOf(cause)}`, { cause });
  });
  return createHash('sha256').update(start).digest('hex');
}
