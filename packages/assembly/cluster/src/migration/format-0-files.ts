/**
 * Migrates the files of a state directory from format 0 to format 1. This folder is the only code that reads format 0.
 * Each step is atomic and does nothing when it is repeated, and the file `format` is written last. A store member
 * migrates its own data directory when it starts.
 */
import {
  existsSync,
  lstatSync,
  readFileSync,
  readdirSync,
  readlinkSync,
  renameSync,
  rmSync,
  symlinkSync,
} from 'node:fs';
import { join } from 'node:path';
import { errorCodeOf, isRecord, syncDirectory } from '@flotilla/base';
import { checkStateFormat, developmentStore, hasFormat0 } from '../state/format.ts';
import { checkOwnDirectory } from '../state/ownership.ts';
import { readRunning } from '../state/running-file.ts';
import { type StateDirectory } from '../state/state-directory.ts';
import { replaceFile } from '@flotilla/base/atomic-file';

/**
 * Checks, without changing anything, that a start can use the state directory, if need be after `migrateState`.
 * @throws OperatingError the errors of `checkStateFormat`
 */
export function checkStateStarts(state: StateDirectory): void {
  if (!isMigratable(state)) checkStateFormat(state);
}

const isMigratable = (state: StateDirectory): boolean => hasFormat0(state) && !readRunning(state.running);

/**
 * Migrates the state directory of a stopped cluster or machine, if it has an earlier format.
 * @param members the names that a local cluster's config gives its store members
 * @throws OperatingError `STATE_NOT_OURS` if other users could have written the directory
 */
export async function migrateState(state: StateDirectory, members: readonly string[] = []): Promise<void> {
  // 0.2.0 may have left a link to the store under its former name.
  if (isLinkToStore(developmentStore(state))) rmSync(developmentStore(state));
  if (!isMigratable(state)) return;
  checkOwnDirectory(state.root, [state.pki]);
  moveStore(state);
  if (existsSync(state.machine)) migrateMachine(state);
  else await migrateLocalCluster(state, members);
  await syncDirectory(state.root);
  replaceFile(state.format, '1\n', { flush: true });
}

const isLinkToStore = (path: string): boolean =>
  lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink() === true && readlinkSync(path) === 'store';

function moveStore(state: StateDirectory): void {
  const [from, to] = [developmentStore(state), join(state.root, 'store')];
  if (!existsSync(from) || existsSync(to)) return;
  try {
    renameSync(from, to);
  } catch (error) {
    // A mount point can't be renamed.
    if (errorCodeOf(error) !== 'EBUSY') throw error;
    symlinkSync('brain', to);
  }
}

function migrateMachine(state: StateDirectory): void {
  renameKeys(join(state.acceptedConfig, 'config.json'), (key) => (key === 'brain' ? 'store' : key));
}

async function migrateLocalCluster(state: StateDirectory, members: readonly string[]): Promise<void> {
  // The default names have changed. A config may still give a member its former name.
  const renamed = (name: string): string => {
    const next = name.replace(/^brain(?=-\d+$)/, 'store');
    return members.includes(next) && !members.includes(name) ? next : name;
  };
  for (const name of namesIn(state.store('')))
    if (renamed(name) !== name) renameSync(state.store(name), state.store(renamed(name)));
  await syncDirectory(state.store(''));
  rewrite(state.members, (names) => (Array.isArray(names) ? names.map(String).map(renamed).toSorted() : names));
  renameKeys(state.firstPeerPorts, renamed);
  renameKeys(state.drawn, (key) => key.replace(/^brain\./, 'store.').replace(/^frontDoor\./, 'apiLoadBalancer.'));
  const removedNodes = join(state.root, 'removed-nodes');
  if (existsSync(removedNodes) && !existsSync(state.nodeChanges)) {
    const removed = readFileSync(removedNodes, 'utf8').match(/\S+/g) ?? [];
    replaceFile(state.nodeChanges, JSON.stringify({ added: [], stopped: [], removed }), { flush: true });
  }
}

const namesIn = (directory: string): readonly string[] => (existsSync(directory) ? readdirSync(directory) : []);

function renameKeys(file: string, rename: (key: string) => string): void {
  rewrite(file, (record) =>
    isRecord(record) ? Object.fromEntries(Object.entries(record).map(([key, value]) => [rename(key), value])) : record,
  );
}

function rewrite(file: string, change: (value: unknown) => unknown): void {
  if (!existsSync(file)) return;
  replaceFile(file, JSON.stringify(change(JSON.parse(readFileSync(file, 'utf8')))), { flush: true });
}
