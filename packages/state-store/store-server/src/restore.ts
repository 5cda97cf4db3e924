/**
 * Disaster recovery operations, which work on members that are not running.
 *
 * `restoreMember` creates the data directory for a member of a new cluster from a snapshot file. The file comes from
 * `etcdctl snapshot save` or the Snapshot call, against either a Flotilla member or etcd. Every member of the new
 * cluster is restored from the same file, with the same `--initial-cluster` and revision bump.
 */
import { createHash } from 'node:crypto';
import {
  type Logger,
  assert,
  atIterationEnd,
  decodeUtf8,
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
  openDiskDatabase,
  openState,
  openStateDirectory,
  restoreState,
  buildEntrySource,
} from '@flotilla/mvcc';
import { etcdserverpb } from '@flotilla/wire';
import { settleAlone } from './bootstrap/force-new-cluster.ts';
import { toInitialMembership } from './cluster/membership.ts';
import { createIdentityFile } from './identity/identity-file.ts';
import { createIdentity } from './identity/identity.ts';
import { type StatePlace, restoreDataDirectory } from './log/data-directory.ts';
import { holdsOnlyLeftovers, markIncarnation } from './identity/restore-leftovers.ts';
import { createSystemFiles } from './log/system-files.ts';
import { type StoreSettings, checkInitialCluster } from './config/options.ts';
import { openData, recoverMember } from './member/data.ts';
import type { MemberEnvironment } from './member/environment.ts';
import { checkSnapshotFile, snapshotBlobs, snapshotContent } from './member/snapshot-file.ts';
import { createStoreMetrics } from './metrics/metrics.ts';
import { createClientBudget } from './servers.ts';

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
 * Creates a member's data directory from a snapshot file. If it fails or is interrupted, no member starts from the
 * directory, and the restore can be repeated.
 * @throws OperatingError if the file is not a complete snapshot, or the directory already holds a store's data.
 */
export function restoreMember(
  settings: StoreSettings,
  { file, logger, bumpRevisionBy = 0 }: RestoreMemberOptions,
): Promise<RestoredState> {
  checkInitialCluster(settings);
  // The file is verified only once the directory is marked, because that takes long enough to be interrupted.
  async function* content(): AsyncGenerator<Uint8Array> {
    yield* snapshotContent(file, await checkSnapshotFile(file));
  }
  const environment = { files: systemFiles, clock: systemClock, randomness: systemRandomness, logger };
  return restoreFromContent(settings, environment, { content: content(), bumpRevisionBy });
}

type RestoreEnvironment = Pick<
  MemberEnvironment,
  'files' | 'clock' | 'randomness' | 'logger' | 'openDatabase' | 'openStateDirectory' | 'segmentBytes'
>;

/** Like {@link restoreMember}, but takes the chunks of an exported state, and writes to any disk, such as a simulated one. */
export function restoreFromContent(
  { dataDir, walDir, membership }: StoreSettings,
  environment: RestoreEnvironment,
  { content, bumpRevisionBy = 0 }: { readonly content: AsyncIterable<Uint8Array>; readonly bumpRevisionBy?: number },
): Promise<RestoredState> {
  const {
    openDatabase = openDiskDatabase,
    openStateDirectory: openDirectory = openStateDirectory,
    clock,
    files,
    randomness,
  } = environment;
  const identity = { clusterId: membership.clusterId, memberId: membership.self.id };
  const hash = createHash('sha256');
  async function* hashed(): AsyncGenerator<Uint8Array> {
    for await (const chunk of content) {
      hash.update(chunk);
      yield chunk;
    }
  }
  const createState = async ({ directory }: StatePlace): Promise<RestoredState> => {
    const place = { ...identity, directory, openDatabase, openDirectory };
    const initialMembership = toInitialMembership(membership);
    const restored = await restoreState({ ...place, initialMembership, bumpRevisionBy }, hashed());
    const origin = `snapshot ${hash.digest('hex').slice(0, 16)} with a revision bump of ${bumpRevisionBy}`;
    const home = { files, directory: dataDir };
    const created = createIdentity(membership, { origin, mayFound: true, randomness });
    await markIncarnation(home, created.incarnation);
    await createIdentityFile(home, created);
    // Loading the state once shows that a member can start from it.
    const { state } = await openState({ ...place, clock, onFailure: fail });
    await state.close();
    return restored;
  };
  return restoreDataDirectory(
    {
      ...environment,
      directory: dataDir,
      walDirectory: walDir,
      identity,
      openDatabase,
      holdsOnlyLeftovers,
      openState: createState,
      onFailure: fail,
    },
    async ({ log, state: restored }) => {
      const { index, term } = restored;
      try {
        await log.append({ hardState: { term, vote: 0n, commit: 0 } });
        await log.restart({ index, term });
        return restored;
      } finally {
        await log.close();
      }
    },
  );
}

/**
 * Writes a snapshot file from the data directory of a member that survived the loss of its cluster, including entries
 * that are not known to be committed. It modifies the data directory as `--force-new-cluster` does, so pass it a copy.
 * @throws OperatingError `FORCE_REFUSED` if the member has no data or was removed, or a startup error if the directory
 *   is corrupt.
 */
export async function saveSurvivor(
  given: StoreSettings,
  { file, logger }: Pick<RestoreMemberOptions, 'file' | 'logger'>,
): Promise<void> {
  const { settings, environment, data, opened, identityFile } = await openSurvivor(given, logger);
  const closeLog = () => data.log.close();
  const { machine } = await recoverMember(settings, environment, { data, opened, identityFile, fail }).catch(
    (error: unknown) => endAfter(error, [() => opened.state.close(), closeLog]),
  );
  try {
    await writeSnapshot(machine, file);
  } finally {
    await endAll([() => machine.close(), closeLog]);
  }
}

/** Opens the log and the state of a stopped member, whatever its identity. The caller closes both. */
export async function openSurvivor(given: StoreSettings, logger: Logger) {
  const settings = { ...(await settleAlone(given, systemFiles)), forceNewCluster: true };
  const environment = {
    files: systemFiles,
    clock: systemClock,
    randomness: systemRandomness,
    endOfIteration: atIterationEnd,
    metrics: createStoreMetrics(),
    clientBudget: createClientBudget(settings, systemClock),
    logger,
  };
  const { data, opened, identityFile } = await openData(settings, environment, fail);
  return { settings, environment, data, opened, identityFile };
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

/**
 * Returns the selected keys of a snapshot file with their latest values. The whole state is loaded into memory.
 * @param options.directory a scratch directory for the temporary state; the caller removes it
 * @throws OperatingError `SNAPSHOT_DAMAGED` if the file is not a complete snapshot
 */
export async function readSnapshotEntries(
  file: string,
  { directory, selects }: { readonly directory: string; readonly selects: (key: string) => boolean },
): Promise<readonly { readonly key: Uint8Array; readonly value: Uint8Array }[]> {
  const place = { clusterId: 1n, memberId: 1n, directory };
  await restoreState(place, snapshotContent(file, await checkSnapshotFile(file)));
  const { store, state } = await openState({ ...place, clock: systemClock, onFailure: fail });
  try {
    const found = store.range({ key: Buffer.of(0), range_end: Buffer.of(0) });
    assert(found.ok, 'the store of a cluster does not use authentication');
    return (found.response.kvs ?? [])
      .filter(({ key }) => selects(decodeUtf8(key)))
      .map(({ key, value }) => ({ key: Buffer.from(key ?? []), value: Buffer.from(value ?? []) }));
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
