/**
 * Keeps a cluster's data and keys when a server leaves without having handed them over to another server. Nothing ever
 * removes what is kept here.
 */
import { randomBytes } from 'node:crypto';
import { existsSync, mkdirSync, renameSync } from 'node:fs';
import { cp } from 'node:fs/promises';
import { join } from 'node:path';
import { errorMessageOf, shellWord, syncDirectory, writeFileDurably } from '@flotilla/base';
import { type MachineRecord, developmentStore } from '@flotilla/cluster';
import type { MachineContext } from '../context.ts';
import { writeArchive } from './archive.ts';
import { gatherMembers, snapshotName } from './backup-file.ts';
import { withScratch } from './cluster-snapshot.ts';
import { snapshotOfStopped } from './new-store.ts';

export const lastSnapshotsOf = ({ state }: MachineContext): string => join(state.root, 'last-snapshots');

/**
 * Writes a backup file that `flotilla restore` reads, with its passphrase beside it. If the member's data can't be read,
 * or the disk is full, it keeps the files as they are instead. The machine's supervisor must have stopped.
 */
export async function keepLastSnapshot(record: MachineRecord, context: MachineContext): Promise<void> {
  const { state, clock, report } = context;
  const takenAt = new Date(clock.wallMs()).toISOString();
  const directory = join(lastSnapshotsOf(context), takenAt.replaceAll(':', '-'));
  const [file, passphraseFile] = [join(directory, 'backup.tar.age'), join(directory, 'passphrase')];
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  try {
    await withScratch(join(directory, 'scratch'), async (scratch) => {
      await snapshotOfStopped(state.store(record.nodeName), join(scratch, snapshotName));
      const passphrase = randomBytes(24).toString('base64url');
      await writeFileDurably(passphraseFile, `${passphrase}\n`);
      const { settings, tlsSans } = record;
      await writeArchive({ file, passphrase }, gatherMembers(state, { takenAt, settings, tlsSans }, scratch));
    });
    const command = `flotilla restore ${shellWord(file)} --passphrase-file ${shellWord(passphraseFile)}`;
    report(`kept a last snapshot with the cluster's keys: \`${command}\` brings the cluster back`);
  } catch (error) {
    const { pki, snapshots } = state;
    const files = { store: state.store(record.nodeName), brain: developmentStore(state), snapshots, pki };
    for (const [name, path] of Object.entries(files)) if (existsSync(path)) await move(path, join(directory, name));
    await syncDirectory(directory);
    report(`took no last snapshot (${errorMessageOf(error)}): the keys and the store's files are kept in ${directory}`);
  }
  for (const parent of [lastSnapshotsOf(context), state.root]) await syncDirectory(parent);
}

/** Renames a directory, which needs no space, or copies it if it is on another file system. */
async function move(from: string, to: string): Promise<void> {
  try {
    renameSync(from, to);
  } catch {
    await cp(from, to, { recursive: true });
  }
}
