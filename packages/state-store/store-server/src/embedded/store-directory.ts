/**
 * The `dataDir` of an embedded store:
 *
 *   m1/, m2/, …       the members' data directories
 *   founded/          a marker for each member that has had data (see `bootstrap/founded-marker.ts`)
 *   peer-ports.json   the peer ports of the first start, from which a member derives the ids until it has data
 *   lock/             held while the store is open
 */
import { join } from 'node:path';
import { OperatingError, endAfter, errorCodeOf, errorMessageOf, writeFileDurably } from '@flotilla/base';
import { type OpenDatabase, openDiskDatabase } from '@flotilla/mvcc';
import { rejectOtherStores } from '../log/other-stores.ts';
import { acquireLock } from '../log/process-lock.ts';
import { createSystemFiles } from '../log/system-files.ts';

export interface StoreDirectory {
  /** The peer port that each member had at the first start. */
  readonly firstPorts: readonly number[];
  close(): Promise<void>;
}

const files = createSystemFiles();
const openDatabase: OpenDatabase = (options) => openDiskDatabase({ ...options, syncs: false });

export function memberName(index: number): string {
  return `m${index + 1}`;
}

export function foundedDirectory(directory: string): string {
  return join(directory, 'founded');
}

/**
 * Creates or opens the directory, and locks it.
 * @param ports the peer port on which each member now listens
 * @throws OperatingError if the directory is in use, or holds another store or a different number of members.
 */
export async function openStoreDirectory(directory: string, ports: readonly number[]): Promise<StoreDirectory> {
  await files.makeDirectory(directory);
  await rejectOtherStores(files, directory, { names: await files.list(directory), expected: 'an embedded store' });
  const lock = await acquireLock(join(directory, 'lock'), { files, openDatabase });
  try {
    const file = join(directory, 'peer-ports.json');
    const recorded = Buffer.from((await files.read(file)) ?? [])
      .toString()
      .match(/^\[(\d+(?:,\d+)*)\]$/m)?.[1]
      ?.split(',')
      .map(Number);
    const count = recorded?.length ?? (await countMembers(directory));
    if (count > 0 && count !== ports.length) {
      const text = `${directory} holds a store of ${count} members, not of ${ports.length}: use another directory`;
      throw new OperatingError('DATA_DIRECTORY', text);
    }
    if (!recorded) await writeFileDurably(file, `${JSON.stringify(ports)}\n`);
    return { firstPorts: recorded ?? ports, close: () => lock.close() };
  } catch (error) {
    return await endAfter(error, [() => lock.close()]);
  }
}

async function countMembers(directory: string): Promise<number> {
  const names = [...(await files.list(directory)), ...(await files.list(foundedDirectory(directory)))];
  return Math.max(0, ...names.map((name) => Number(/^m(\d)$/.exec(name)?.[1] ?? 0)));
}

/** Adds the remedies for an embedded store to the error of a member that has lost its data. */
export function withLostDataRemedy(error: unknown, directory: string): unknown {
  if (errorCodeOf(error) !== 'DATA_LOST') return error;
  const remedy =
    `If another member still has its data, close the store and run \`npx flotilla store recover ${directory}\`. ` +
    `To start over with an empty store, move ${directory} aside`;
  return new OperatingError('DATA_LOST', `${errorMessageOf(error)}. ${remedy}`, { cause: error });
}
