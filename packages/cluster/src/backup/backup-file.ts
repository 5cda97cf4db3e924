/** The content of a backup: a manifest, the cluster's keys under `pki/`, and a snapshot of the store. */
import { createHash } from 'node:crypto';
import { createReadStream, existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { OperatingError, messageOf } from '@flotilla/base';
import { snapshotStatus } from '@flotilla/brain';
import * as v from 'valibot';
import type { StateDirectory } from '../state/state-directory.ts';
import { clusterKeyFiles, writeKeyFile } from '../trust/key-files.ts';
import { type Archive, readArchive, writeArchive } from './archive.ts';

const format = 1;
const manifestName = 'backup.json';
export const snapshotName = 'snapshot.db';

/** A restored cluster has a store of its own with a new CA, which refuses the servers from before. */
const keyFiles = clusterKeyFiles.filter((name) => !/^(store|datastore)\b/.test(name));

const manifestSchema = v.object({
  takenAt: v.string(),
  settings: v.object({ podCidr: v.string(), serviceCidr: v.string() }),
  tlsSans: v.pipe(v.array(v.string()), v.readonly()),
  /** Present if the snapshot was copied from an existing etcd, whose revisions it does not keep. */
  datastoreRevision: v.optional(v.number()),
});

export type BackupManifest = v.InferOutput<typeof manifestSchema>;

/** A backup that has been decrypted and verified. */
export interface OpenedBackup extends BackupManifest {
  readonly id: string;
  readonly directory: string;
  readonly revision: number;
}

/** @param directory a private one that has the snapshot */
export function writeBackup(
  archive: Archive,
  {
    state,
    manifest,
    directory,
  }: { readonly state: StateDirectory; readonly manifest: BackupManifest; readonly directory: string },
): Promise<void> {
  writeFileSync(join(directory, manifestName), `${JSON.stringify({ format, ...manifest }, undefined, 2)}\n`);
  const own = [manifestName, snapshotName].map((name) => [name, join(directory, name)] as const);
  const keys = keyFiles.map((name) => [`pki/${name}`, join(state.pki, name)] as const);
  return writeArchive(archive, new Map([...own, ...keys.filter(([, path]) => existsSync(path))]));
}

/** @throws OperatingError `WRONG_PASSPHRASE`, `BACKUP_DAMAGED`, `BACKUP_TOO_NEW`, `SNAPSHOT_DAMAGED` */
export async function openBackup(archive: Archive, directory: string): Promise<OpenedBackup> {
  await readArchive(archive, {
    directory,
    names: [manifestName, snapshotName, ...keyFiles.map((name) => `pki/${name}`)],
  });
  const missing = [manifestName, snapshotName, 'pki/ca.key'].find((name) => !existsSync(join(directory, name)));
  if (missing !== undefined)
    throw new OperatingError('BACKUP_DAMAGED', `${archive.file} is not a backup of Flotilla: it has no ${missing}`);
  const text = readFileSync(join(directory, manifestName), 'utf8');
  const json = v.pipe(v.string(), v.parseJson());
  if (v.safeParse(v.pipe(json, v.object({ format: v.pipe(v.number(), v.gtValue(format)) })), text).success) {
    throw new OperatingError(
      'BACKUP_TOO_NEW',
      `${archive.file} was written by a newer Flotilla: restore it with that version`,
    );
  }
  const manifest = v.safeParse(v.pipe(json, manifestSchema), text);
  if (!manifest.success) throw new OperatingError('BACKUP_DAMAGED', `${archive.file} has an invalid ${manifestName}`);
  const { revision } = await snapshotStatus(join(directory, snapshotName));
  return { ...manifest.output, id: await backupId(archive.file), directory, revision };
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
    throw new OperatingError('BACKUP_DAMAGED', `${file} can't be read: ${messageOf(cause)}`, { cause });
  });
  return createHash('sha256').update(start).digest('hex');
}
