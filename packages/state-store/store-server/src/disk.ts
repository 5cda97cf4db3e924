/**
 * Opens the disk access for everything that a member writes: the log, the witness file and the applied state. This is
 * the only place that decides whether writes are synced.
 *
 * `--unsafe-no-fsync` is for tests: a write then counts as durable as soon as the operating system has accepted it.
 * Killing the process loses nothing, but a machine crash may lose acknowledged writes and Raft votes.
 */
import { type Clock, type Logger, systemClock } from '@flotilla/base';
import { type OpenDatabase, type StateDirectory, openDiskDatabase, openStateDirectory } from '@flotilla/mvcc';
import { defaultSegmentBytes } from './log/durable-log.ts';
import type { Files } from './log/files.ts';
import { reserveSegments } from './log/segment-reserve.ts';
import { createSystemFiles } from './log/system-files.ts';
import type { StoreSettings } from './config/options.ts';

export interface Disk {
  readonly files: Files;
  readonly openDatabase: OpenDatabase;
  readonly openStateDirectory: (path: string) => StateDirectory;
}

interface DiskOptions {
  readonly settings: StoreSettings;
  readonly clock?: Clock;
  readonly segmentBytes?: number;
  /** Returns true while the process is starved of CPU time. Default: never. */
  readonly isStarved?: () => boolean;
}

export function openDisk(
  { settings, clock = systemClock, segmentBytes = defaultSegmentBytes, isStarved = () => false }: DiskOptions,
  logger: Logger,
): Disk {
  const { unsafeNoFsync, dataDir, walDir = dataDir, spareLogSegments: spares } = settings;
  const syncs = !unsafeNoFsync;
  if (!syncs) {
    logger.warn(
      '--unsafe-no-fsync: nothing is synced to disk. If the machine crashes, acknowledged writes may be ' +
        'lost, two leaders may be elected, and this data directory may become unusable; for tests only',
      { directory: dataDir },
    );
  }
  const files = createSystemFiles({ syncs, isStarved });
  return {
    files: spares > 0 ? reserveSegments(files, { directory: walDir, spares, segmentBytes, clock, logger }) : files,
    openDatabase: (options) => openDiskDatabase({ ...options, syncs }),
    openStateDirectory: (path) => openStateDirectory(path, { syncs }),
  };
}
