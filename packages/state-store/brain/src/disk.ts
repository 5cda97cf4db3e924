/**
 * The machine's disk, for all that a member writes: log, witness and applied state. Whether it is synced is decided
 * here, once.
 *
 * `--unsafe-no-fsync` is for tests: a write then counts as durable as soon as the operating system has it. A process
 * that is killed loses nothing; a machine that stops may lose what was acknowledged, and a vote that was given.
 */
import type { Logger } from '@flotilla/base';
import { type OpenDatabase, type StateDirectory, openDiskDatabase, openStateDirectory } from '@flotilla/store';
import type { Files } from './log/files.ts';
import { createSystemFiles } from './log/system-files.ts';
import type { BrainSettings } from './config/options.ts';

export interface Disk {
  readonly files: Files;
  readonly openDatabase: OpenDatabase;
  readonly openStateDirectory: (path: string) => StateDirectory;
}

export function openDisk({ unsafeNoFsync, dataDir }: BrainSettings, logger: Logger): Disk {
  const syncs = !unsafeNoFsync;
  if (!syncs) {
    logger.warn(
      '--unsafe-no-fsync: nothing is synced to disk. If the machine crashes, acknowledged writes may be ' +
        'lost, two leaders may be elected, and this data directory may become unusable; for tests only',
      { directory: dataDir },
    );
  }
  return {
    files: createSystemFiles({ syncs }),
    openDatabase: (options) => openDiskDatabase({ ...options, syncs }),
    openStateDirectory: (path) => openStateDirectory(path, { syncs }),
  };
}
