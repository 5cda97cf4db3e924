/**
 * Implements `flotilla store recover`, which rebuilds a stopped store from the members that still have their data. It is
 * for a local cluster or an embedded store, whose members all have a subdirectory of one directory and start together.
 *
 * The survivor with the most up-to-date log has every entry that was committed and is in any survivor's log, as the
 * winner of an election has. All members are restored from it in a staging directory. One rename commits that work, and
 * a repeated command then only finishes moving the directories. No old directory is deleted.
 */
import { existsSync } from 'node:fs';
import { cp, mkdir, readdir, rename } from 'node:fs/promises';
import { basename, join } from 'node:path';
import {
  OperatingError,
  endAll,
  errorCodeOf,
  errorMessageOf,
  removeOwnTree,
  silentLogger as logger,
  syncDirectory,
} from '@flotilla/base';
import type { EntryId } from '@flotilla/raft';
import { applyAll } from './bootstrap/force-new-cluster.ts';
import { type ClusterMember, byId } from './cluster/membership.ts';
import { storeSettings } from './config/options.ts';
import { witnessPath } from './log/witness.ts';
import { openSurvivor, restoreMember, saveSurvivor } from './restore.ts';

/** Added to the revision if writes may be lost, so that no client sees a revision twice. */
const revisionGap = 1_000_000_000;

interface Survivor {
  readonly name: string;
  readonly clusterId: bigint;
  readonly members: readonly ClusterMember[];
  readonly last: EntryId;
}

/**
 * Rebuilds all members in `directory`, and returns sentences that tell the operator what was done.
 * @throws OperatingError `RECOVERY_REFUSED` if the store is running, or no member or every member has its data.
 */
export async function recoverStore(directory: string): Promise<readonly string[]> {
  const staged = join(directory, '.recovered');
  const lines = [existsSync(staged) ? 'Finished an interrupted recovery.' : await stageMembers(directory, staged)];
  const names = await readdir(staged);
  // The lost members come last, so that the store refuses to start until the recovery is complete.
  const survivors = names.filter((name) => hasData(directory, name));
  for (const name of new Set([...survivors, ...names])) {
    const path = join(directory, name);
    if (existsSync(path)) lines.push(`The old directory of ${name} is now ${await moveAside(path)}.`);
    await rename(join(staged, name), path);
    await syncDirectory(directory);
  }
  await removeOwnTree(staged);
  return lines;
}

async function stageMembers(directory: string, staged: string): Promise<string> {
  const survivors = await readSurvivors(directory);
  const { name, clusterId, members } = chooseSource(directory, survivors);
  const mayLoseWrites = 2 * survivors.length < members.length;
  const scratch = join(directory, '.recovering');
  const [copy, file, restored] = [join(scratch, 'copy'), join(scratch, 'snapshot'), join(scratch, 'members')];
  await removeOwnTree(scratch);
  try {
    await mkdir(restored, { recursive: true, mode: 0o700 });
    await cp(join(directory, name), copy, { recursive: true, dereference: true });
    await saveSurvivor(storeSettings({ 'data-dir': copy }), { file, logger });
    for (const self of members) {
      const membership = { clusterId, members, self, isInitial: true };
      const settings = { ...storeSettings({ 'data-dir': join(restored, self.name) }), membership };
      await restoreMember(settings, { file, logger, bumpRevisionBy: mayLoseWrites ? revisionGap : 0 });
    }
    await syncDirectory(restored);
    await rename(restored, staged);
  } finally {
    await removeOwnTree(scratch);
  }
  const outcome = mayLoseWrites
    ? `A majority had lost its data, so any write that had not reached ${name} is lost.`
    : 'No acknowledged write is lost.';
  return `Rebuilt ${members.length} members from the data of ${name}. ${outcome}`;
}

function chooseSource(directory: string, survivors: readonly Survivor[]): Survivor {
  const [source] = survivors.toSorted((a, b) => b.last.term - a.last.term || b.last.index - a.last.index);
  if (!source) throw refused(directory, "none of its subdirectories holds a member's data");
  const { members, clusterId } = source;
  const isLocal = ({ name, peerUrls }: ClusterMember): boolean =>
    isMemberName(name) && peerUrls.every((url) => new URL(url).hostname === '127.0.0.1');
  if (!members.every(isLocal)) throw refused(directory, 'it has members that never ran on this machine');
  const stranger = survivors.find(
    (one) => one.clusterId !== clusterId || !members.some(({ name }) => name === one.name),
  );
  if (stranger)
    throw refused(directory, `${stranger.name} is not a member of the store of ${source.name}. Move one of them away`);
  if (survivors.length === members.length) throw refused(directory, 'no member has lost its data');
  return source;
}

async function readSurvivors(directory: string): Promise<readonly Survivor[]> {
  const survivors: Survivor[] = [];
  for (const name of existsSync(directory) ? await readdir(directory) : []) {
    if (!isMemberName(name) || !hasData(directory, name)) continue;
    try {
      survivors.push(await readSurvivor(join(directory, name)));
    } catch (error) {
      if (errorCodeOf(error) === 'STATE_LOCKED') throw refused(directory, `${name} is running. Stop the store first`);
      throw refused(
        directory,
        `${name} can't be read (${errorMessageOf(error)}). To do without it, rename it to ${name}.damaged`,
      );
    }
  }
  return survivors;
}

/** Reads what a stopped member's data directory says about the member and its cluster. */
async function readSurvivor(path: string): Promise<Survivor> {
  const { settings, data, opened } = await openSurvivor(storeSettings({ 'data-dir': path }), logger);
  const { store, state } = opened;
  try {
    // The members' names are among the first entries, which a killed member may not have written to its state. They
    // are applied in memory only, because the state is never told that the log is synced.
    applyAll(
      store,
      data.recovered.entries.filter(({ index }) => index > store.appliedIndex),
    );
    const members = [...store.membership.members]
      .map(([id, record]) => ({ id, ...record }))
      .sort((a, b) => byId(a.id, b.id));
    return {
      name: basename(path),
      clusterId: settings.membership.clusterId,
      members,
      last: data.log.synced,
    };
  } finally {
    await endAll([() => state.close(), () => data.log.close()]);
  }
}

/** A name with a dot is that of a directory that was moved aside. */
function isMemberName(name: string): boolean {
  return /^[\w-]+$/.test(name);
}

function hasData(directory: string, name: string): boolean {
  return existsSync(witnessPath(join(directory, name)));
}

async function moveAside(path: string): Promise<string> {
  let number = 1;
  while (existsSync(`${path}.before-${number}`)) number++;
  await rename(path, `${path}.before-${number}`);
  return `${path}.before-${number}`;
}

function refused(directory: string, why: string): OperatingError {
  return new OperatingError('RECOVERY_REFUSED', `the store in ${directory} was not rebuilt: ${why}`);
}
