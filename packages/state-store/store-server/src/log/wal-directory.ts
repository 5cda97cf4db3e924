/**
 * Guards `--wal-dir`, which holds `log/` in place of the data directory. The two may be on different disks, so either can
 * be missing or belong to someone else. Nothing is ever removed from it to make room for a new log, not even after an
 * unfinished first start or restore, because the data directory can't show whose log it would be.
 */
import { dirname, join, resolve } from 'node:path';
import { OperatingError, errorMessageOf } from '@flotilla/base';
import type { Files } from './files.ts';
import { listUnlessFile, rejectOtherStores } from './other-stores.ts';
import { segmentNumber } from './segment.ts';

export const logName = 'log';

export interface LogPlace {
  readonly files: Files;
  /** The data directory. */
  readonly directory: string;
  /** The directory that holds `log/`. Default: the data directory. */
  readonly walDirectory?: string | undefined;
}

export function logDirectoryOf({ directory, walDirectory = directory }: LogPlace): string {
  return join(walDirectory, logName);
}

/**
 * Refuses `--wal-dir` for a member whose log is in its data directory. A restored member has the same ids as before, so
 * it would replay the old log onto the restored state.
 */
export async function rejectSecondLog(place: LogPlace): Promise<void> {
  const [own, given] = [join(place.directory, logName), logDirectoryOf(place)];
  if (resolve(own) === resolve(given)) return;
  if ((await listUnlessFile(place.files, own)).every((name) => segmentNumber(name) === undefined)) return;
  throw new OperatingError(
    'DATA_DIRECTORY',
    `${place.directory} has a log of its own, as after a first start or a restore without --wal-dir. Omit that flag, ` +
      `or move any ${given} aside and move ${own} there`,
  );
}

/**
 * Durably creates `--wal-dir` for a new log, if that flag is set.
 * @throws OperatingError if it can't be created, or if it holds a member's log or another store's data.
 */
export async function prepareWalDirectory(place: LogPlace): Promise<void> {
  const { files, directory, walDirectory } = place;
  if (walDirectory === undefined) return;
  const unusable = (cause: unknown): never => {
    const text = `${walDirectory} can't hold the log: ${errorMessageOf(cause)}. Use another --wal-dir`;
    throw new OperatingError('DATA_DIRECTORY', text, { cause });
  };
  const log = logDirectoryOf(place);
  const names = await files.list(walDirectory).catch(unusable);
  await rejectOtherStores(files, walDirectory, { names, expected: 'a single member' });
  if ((await files.list(log).catch(unusable)).length > 0) {
    throw new OperatingError(
      'DATA_DIRECTORY',
      `${log} holds a log, but ${directory} holds no member. Check that --data-dir is right and mounted, and that no ` +
        `other member has this --wal-dir. To start a new member or to restore one, move ${log} aside`,
    );
  }
  await files.makeDirectory(walDirectory).catch(unusable);
  await files.syncDirectory(dirname(walDirectory)).catch(unusable);
}
