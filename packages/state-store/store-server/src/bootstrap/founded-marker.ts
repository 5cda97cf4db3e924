/**
 * Implements `--founded-marker`: an empty file outside the data directory, which records that the member has had data.
 * An empty directory is then a loss and not a first start, even if no peer is left to say so. Supervisors use it because
 * they restart a member with unchanged flags.
 */
import { basename, dirname } from 'node:path';
import { OperatingError, allEnded } from '@flotilla/base';
import type { StoreSettings } from '../config/options.ts';
import { directoryOwner } from '../log/data-directory.ts';
import type { Files } from '../log/files.ts';

/** @throws OperatingError `DATA_LOST` if the marker exists, but the member's data does not. */
export async function rejectLostData({ foundedMarker, dataDir, name }: StoreSettings, files: Files): Promise<void> {
  if (foundedMarker === undefined || !(await exists(files, foundedMarker)) || (await directoryOwner(files, dataDir)))
    return;
  throw new OperatingError(
    'DATA_LOST',
    `the member ${name} has lost its data: ${dataDir} holds none, but ${foundedMarker} records that it had some. ` +
      'If its disk is not mounted, mount it',
  );
}

/** Durably creates the marker. Call this once the data directory is complete, and before the member serves anybody. */
export async function recordFounding({ foundedMarker }: StoreSettings, files: Files): Promise<void> {
  if (foundedMarker === undefined || (await exists(files, foundedMarker))) return;
  const directory = dirname(foundedMarker);
  await files.makeDirectory(directory);
  await (await files.open(foundedMarker, 'create')).close();
  await allEnded([files.syncDirectory(directory), files.syncDirectory(dirname(directory))]);
}

async function exists(files: Files, path: string): Promise<boolean> {
  return (await files.list(dirname(path))).includes(basename(path));
}
