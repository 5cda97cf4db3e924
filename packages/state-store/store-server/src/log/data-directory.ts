/**
 * Opens or creates a member's data directory, which contains the Raft log in `log/`, the applied state in `state/`, and
 * `witness`, a small file that records how far the log is synced. If all three exist, they are opened. If none exists,
 * they are created. If the witness file records that initialization never finished, they are recreated.
 *
 * The state's lock keeps a second process out, so the log is read only once that lock is held, in parallel with loading
 * the state. A torn final write in the log is repaired only after both log and state were found intact. A new log and a
 * new state are created in parallel.
 */
import { join } from 'node:path';
import {
  type Clock,
  type Logger,
  OperatingError,
  allEnded,
  endAfter,
  errorCodeOf,
  errorMessageOf,
} from '@flotilla/base';
import type { OpenDatabase } from '@flotilla/mvcc';
import { type DurableLog, createLog, openDurableLog } from './durable-log.ts';
import type { Files } from './files.ts';
import { type ReadLog, type RecoveredLog, type RecoveryOptions, readLog } from './recovery.ts';
import { type MemberIdentity, dataMissingError } from './startup-errors.ts';
import { rejectOtherStores } from './other-stores.ts';
import { rejectRemoved, removalMarkerName } from './removal.ts';
import { restoreMarkerName, unfinishedRestoreError, whileMarked } from './restore-marker.ts';
import { type LogPlace, logDirectoryOf, logName, prepareWalDirectory, rejectSecondLog } from './wal-directory.ts';
import {
  type DirectoryOwner,
  type Witness,
  createWitness,
  openWitness,
  witnessName,
  witnessOwner,
  witnessPath,
} from './witness.ts';

interface DataDirectoryOptions<State> extends LogPlace {
  readonly identity: MemberIdentity;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Opens the applied state. Creates the state for a new member; otherwise it must already exist. */
  readonly openState: (place: StatePlace) => Promise<State>;
  readonly segmentBytes?: number;
  readonly witnessLagMs?: number;
  readonly onSync?: (durationMs: number, bytes: number) => void;
  readonly onFailure: (error: Error) => void;
}

export interface StatePlace {
  readonly directory: string;
  readonly isNew: boolean;
  /**
   * Call this as soon as the state is locked against other processes, so that reading the log can begin. If it is never
   * called, reading begins when `openState` resolves.
   */
  readonly onLocked: () => void;
  /** Reads the log without changing it. Returns undefined if the log is new or can't be read. */
  readonly peekLog: () => Promise<RecoveredLog | undefined>;
}

export interface DataDirectory<State> {
  readonly log: DurableLog;
  readonly recovered: RecoveredLog;
  /** The log owns the witness, and closes it. */
  readonly witness: Pick<Witness, 'format' | 'raiseFormat'>;
  readonly state: State;
}

const stateName = 'state';
export const identityNames = ['identity', 'identity.copy'] as const;
/** Everything in a data directory that makes up a member. */
const memberNames = [logName, stateName, witnessName, ...identityNames, removalMarkerName];

/**
 * Opens a member's data directory, or creates it if it does not exist.
 * @throws OperatingError if the directory is corrupt or incomplete, or belongs to another member or a removed one.
 */
export async function openDataDirectory<State>(options: DataDirectoryOptions<State>): Promise<DataDirectory<State>> {
  await makeDirectory(options.files, options.directory);
  await rejectRemoved(options.files, options.directory, options.identity.memberId);
  const { witness, isNew } = await openOrCreate(options);
  try {
    return isNew ? await makeBeside(options, witness) : await openBeside(options, witness);
  } catch (error) {
    await witness.close();
    throw error;
  }
}

/**
 * Creates a data directory atomically, in place of whatever an unfinished restore has left there.
 * @param finish completes the log and the state, and closes them
 * @throws OperatingError if the directory holds the data of a member or of another store.
 */
export async function restoreDataDirectory<State, Result>(
  options: DataDirectoryOptions<State> & {
    readonly openDatabase: OpenDatabase;
    readonly holdsOnlyLeftovers: (place: LogPlace, names: readonly string[]) => Promise<boolean>;
  },
  finish: (created: DataDirectory<State>) => Promise<Result>,
): Promise<Result> {
  const { files, directory, identity } = options;
  await makeDirectory(files, directory);
  const names = await readable(files, directory);
  await rejectOtherStores(files, directory, { names, expected: 'a single member' });
  const found = memberNames.filter((name) => names.includes(name));
  if (found.length > 0 && !(await options.holdsOnlyLeftovers(options, names))) {
    const what = `the data directory ${directory} is not empty: it holds a member's data (${found.join(', ')})`;
    throw new OperatingError('DATA_DIRECTORY', `${what}. Move that aside, or use another --data-dir`);
  }
  await prepareWalDirectory(options);
  return await whileMarked(options, async () => {
    for (const name of memberNames) await files.remove(join(directory, name));
    const witness = await createWitness(files, directory, identity);
    return await finish(
      await makeBeside(options, witness).catch((error: unknown) => endAfter(error, [() => witness.close()])),
    );
  });
}

/**
 * Checks that a member may start in a directory, without changing it. Returns the names in it.
 * @throws OperatingError if it holds another store's data or an unfinished restore.
 */
async function checkDataDirectory(files: Files, directory: string): Promise<readonly string[]> {
  const names = await readable(files, directory);
  await rejectOtherStores(files, directory, { names, expected: 'a single member' });
  if (names.includes(restoreMarkerName)) throw unfinishedRestoreError(directory);
  return names;
}

async function openBeside<State>(
  options: DataDirectoryOptions<State>,
  witness: Witness,
): Promise<DataDirectory<State>> {
  const logDirectory = logDirectoryOf(options);
  let reading: Promise<ReadLog> | undefined;
  const read = (): Promise<ReadLog> =>
    (reading ??= readLog({ ...options, directory: logDirectory, witness: witness.state }));
  const onLocked = (): void => void read().catch(() => 'told once the state is whole');
  const peekLog = async (): Promise<RecoveredLog | undefined> => (await read().catch(() => undefined))?.recovered;
  const state = await options
    .openState({ directory: join(options.directory, stateName), isNew: false, onLocked, peekLog })
    .catch(async (error: unknown) => {
      await reading?.catch(() => 'the state is refused first');
      throw error;
    });
  const { recovered, repair } = await read();
  await repair();
  const log = await openDurableLog({ ...options, directory: logDirectory, witness, recovered });
  return { log, recovered, witness, state };
}

/**
 * Creates the log and the state of a new member. Once both are durable, records that they exist in the data directory's
 * `witness` file.
 */
async function makeBeside<State>(
  options: DataDirectoryOptions<State>,
  witness: Witness,
): Promise<DataDirectory<State>> {
  const { files, directory } = options;
  const logDirectory = logDirectoryOf(options);
  const stateDirectory = join(directory, stateName);
  for (const path of [logDirectory, stateDirectory]) await files.makeDirectory(path);
  const [state, recovered] = await allEnded([
    options.openState({
      directory: stateDirectory,
      isNew: true,
      onLocked: () => undefined,
      peekLog: async () => undefined,
    }),
    makeLog({ ...options, directory: logDirectory, witness: witness.state }),
    files.syncDirectory(directory),
    ...(options.walDirectory === undefined ? [] : [files.syncDirectory(options.walDirectory)]),
  ]);
  const log = await openDurableLog({ ...options, directory: logDirectory, witness, recovered });
  await witness.write({ ...witness.state, stage: 'complete' });
  return { log, recovered, witness, state };
}

async function makeLog(options: RecoveryOptions): Promise<RecoveredLog> {
  await createLog(options);
  return (await readLog(options)).recovered;
}

async function makeDirectory(files: Files, directory: string): Promise<void> {
  try {
    await files.makeDirectory(directory);
  } catch (error) {
    const text = `the data directory ${directory} can't be created: ${errorMessageOf(error)}. Use another --data-dir`;
    throw new OperatingError('DATA_DIRECTORY', text, { cause: error });
  }
}

async function openOrCreate(
  options: Omit<DataDirectoryOptions<unknown>, 'openState'>,
): Promise<{ readonly witness: Witness; readonly isNew: boolean }> {
  const { files, directory, identity, logger } = options;
  const names = await checkDataDirectory(files, directory);
  await rejectSecondLog(options);
  const populated = isPopulated(names);
  const witness = await unlessOnlyBegun(names, () => openWitness(files, directory, identity));
  if (!witness && populated)
    throw dataMissingError(witnessPath(directory), `${directory} holds a log, state or identity`);
  if (witness?.state.stage === 'complete') return { witness, isNew: false };
  if (witness) {
    logger.warn('the data directory was incompletely initialized; recreating it', { directory });
    await witness.close();
  }
  await prepareWalDirectory(options);
  for (const name of [logName, stateName, ...identityNames, witnessName])
    if (names.includes(name)) await files.remove(join(directory, name));
  return { witness: await createWitness(files, directory, identity), isNew: true };
}

/**
 * Returns the identity of the member that owns a data directory. Returns undefined if the directory is not initialized,
 * or its initialization never finished.
 * @throws OperatingError if the directory is corrupt or has an unknown format version.
 */
export async function directoryOwner(files: Files, directory: string): Promise<DirectoryOwner | undefined> {
  const names = await checkDataDirectory(files, directory);
  return await unlessOnlyBegun(names, () => witnessOwner(files, directory));
}

function isPopulated(names: readonly string[]): boolean {
  return [logName, stateName, ...identityNames].some((name) => names.includes(name));
}

/**
 * Calls `read` to load the witness file, which records the member that owns the data directory. A corrupt file is
 * treated as absent if the directory has no log, state or identity. Such a file was torn during the very first start,
 * and no data depends on it.
 */
async function unlessOnlyBegun<T>(
  names: readonly string[],
  read: () => Promise<T | undefined>,
): Promise<T | undefined> {
  try {
    return await read();
  } catch (error) {
    if (!isPopulated(names) && errorCodeOf(error) === 'DATA_CORRUPT') return undefined;
    throw error;
  }
}

async function readable(files: Files, directory: string): Promise<readonly string[]> {
  try {
    return await files.list(directory);
  } catch (error) {
    if (errorCodeOf(error) !== 'ENOTDIR') throw error;
    const text = `the data directory ${directory} is a file. Use another --data-dir`;
    throw new OperatingError('DATA_DIRECTORY', text, { cause: error });
  }
}
