/**
 * Disaster recovery operations, which work on members that are not running.
 *
 * `restoreMember` creates the data directory for a member of a new cluster from a snapshot file. The file comes from
 * `etcdctl snapshot save` or the Snapshot call, against either a Flotilla member or etcd. Every member of the new
 * cluster is restored from the same file, with the flags that it will later be started with.
 */
import {
  type Logger,
  OperatingError,
  atTurnEnd,
  endAfter,
  endAll,
  systemClock,
  systemRandomness,
  writeFileDurably,
} from '@flotilla/base';
import {
  type OpenedState,
  type RestoredState,
  encodeEntry,
  openState,
  restoreState,
  buildEntrySource,
} from '@flotilla/store';
import { etcdserverpb } from '@flotilla/wire';
import { settleAlone } from './bootstrap/force-new-cluster.ts';
import { toInitialMembership } from './cluster/membership.ts';
import { openDataDirectory } from './log/data-directory.ts';
import { createSystemFiles } from './log/system-files.ts';
import type { BrainSettings } from './config/options.ts';
import { openData, recoverMember } from './member/data.ts';
import { checkSnapshotFile, snapshotBlobs, snapshotContent } from './member/snapshot-file.ts';
import { createBrainMetrics } from './metrics/metrics.ts';

const systemFiles = createSystemFiles();

function fail(error: unknown): never {
  throw error;
}

export interface RestoreMemberOptions {
  /** The path of the snapshot file. */
  readonly file: string;
  readonly logger: Logger;
  /**
   * Increases the restored revision by this amount and compacts up to the new revision, so that existing watchers have
   * to relist. Default: 0.
   */
  readonly bumpRevisionBy?: number;
}

/**
 * Creates a member's data directory from a snapshot file.
 * @throws OperatingError if the file is not a complete snapshot, or the data directory is not empty.
 */
export async function restoreMember(
  settings: BrainSettings,
  { file, logger, bumpRevisionBy = 0 }: RestoreMemberOptions,
): Promise<RestoredState> {
  const { dataDir: directory, membership } = settings;
  const contentBytes = await checkSnapshotFile(file);
  await rejectPopulated(directory);
  const identity = { clusterId: membership.clusterId, memberId: membership.self.id };
  let restored: RestoredState | undefined;
  const { log, state } = await openDataDirectory({
    files: systemFiles,
    directory,
    identity,
    clock: systemClock,
    logger,
    onFailure: fail,
    async openState(place) {
      const content = snapshotContent(file, contentBytes);
      const initialMembership = toInitialMembership(settings.membership);
      const options = { ...identity, directory: place.directory, initialMembership, bumpRevisionBy };
      restored = await restoreState(options, content);
      return openState({ ...identity, directory: place.directory, clock: systemClock, onFailure: fail });
    },
  });
  if (!restored) throw new Error('a new data directory was opened without a state');
  const { index, term } = restored;
  await log.append({ hardState: { term, vote: 0n, commit: 0 } });
  await log.restart({ index, term });
  await state.state.close();
  await log.close();
  return restored;
}

/**
 * Writes a snapshot file from the data directory of a member that survived the loss of its cluster, including entries
 * that are not known to be committed. It modifies the data directory as `--force-new-cluster` does, so pass it a copy.
 * @throws OperatingError `FORCE_REFUSED` if the member has no data or was removed, or a startup error if the directory
 *   is corrupt.
 */
export async function saveSurvivor(
  given: BrainSettings,
  { file, logger }: Pick<RestoreMemberOptions, 'file' | 'logger'>,
): Promise<void> {
  const settings = { ...(await settleAlone(given, systemFiles)), forceNewCluster: true };
  const environment = {
    files: systemFiles,
    clock: systemClock,
    randomness: systemRandomness,
    endOfTurn: atTurnEnd,
    metrics: createBrainMetrics(),
    logger,
  };
  const { data, opened } = await openData(settings, environment, fail);
  const closeLog = () => data.log.close();
  const { machine } = await recoverMember(settings, environment, { data, opened, fail }).catch((error: unknown) =>
    endAfter(error, [() => opened.state.close(), closeLog]),
  );
  try {
    await writeSnapshot(machine, file);
  } finally {
    await endAll([() => machine.close(), closeLog]);
  }
}

/**
 * Writes a snapshot file that contains only the given keys, such as a subset of the keys of a running etcd.
 * @param options.directory an empty scratch directory for the temporary state; the caller removes it
 */
export async function saveKeys(
  pages: AsyncIterable<readonly { readonly key: Uint8Array; readonly value: Uint8Array }[]>,
  { file, directory }: { readonly file: string; readonly directory: string },
): Promise<void> {
  const identity = { clusterId: 1n, memberId: 1n };
  const source = buildEntrySource({ ...identity, run: 0 });
  const opened = await openState({ ...identity, directory, clock: systemClock, onFailure: fail });
  const { store, state } = opened;
  try {
    for await (const page of pages) {
      for (const { key, value } of page) {
        const body = etcdserverpb.PutRequest.encode({ key, value }).finish();
        const data = encodeEntry({ type: 'put', source, requestId: 0, body });
        store.apply([{ index: store.appliedIndex + 1, term: 1, data }]);
      }
      state.logSyncedTo(store.appliedIndex);
      await state.flush();
    }
    await writeSnapshot(opened, file);
  } finally {
    await state.close();
  }
}

function writeSnapshot(opened: OpenedState, file: string): Promise<void> {
  async function* content(): AsyncGenerator<Uint8Array> {
    for await (const { blob } of snapshotBlobs(opened)) yield Buffer.from(blob);
  }
  return writeFileDurably(file, content(), { temporary: `${file}.part` });
}

async function rejectPopulated(directory: string): Promise<void> {
  await systemFiles.makeDirectory(directory);
  if ((await systemFiles.list(directory)).length === 0) return;
  throw new OperatingError('DATA_DIRECTORY', `the data directory ${directory} is not empty. Use another --data-dir`);
}
