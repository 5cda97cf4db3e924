/**
 * Loads a member from disk: opens its files, checks that the log and the applied state are consistent, and creates the
 * Raft core and the state machine from them.
 */
import { OperatingError, allEnded, endAfter, errorMessageOf } from '@flotilla/base';
import { type Config, type Raft, createRaft, decodeConfig } from '@flotilla/raft';
import { type OpenedState, isDiskFull, openDiskDatabase, openState } from '@flotilla/mvcc';
import { StateMachine } from '../driver/state-machine.ts';
import { type DataDirectory, type StatePlace, openDataDirectory } from '../log/data-directory.ts';
import { type FittingLog, forceNewCluster } from '../bootstrap/force-new-cluster.ts';
import { recordFounding } from '../bootstrap/founded-marker.ts';
import { toInitialMembership } from '../cluster/membership.ts';
import { type IdentityFile, createIdentityFile } from '../identity/identity-file.ts';
import { type Identity, createIdentity } from '../identity/identity.ts';
import { dataCorruptError, dataMissingError } from '../log/startup-errors.ts';
import { openMigrating } from '../migrations/migrate.ts';
import type { StoreSettings } from '../config/options.ts';
import { setDamagedStateAside } from './damaged-state.ts';
import { HeldState } from './held-state.ts';
import type { MemberEnvironment } from './environment.ts';

/**
 * Minimum pause in milliseconds between two slices of a key-value compaction, so that compaction hardly delays
 * requests. A slice is a few hundred versions, or some tenths of a millisecond of work. etcd compacts 1,000 versions
 * and then waits for 10 ms.
 */
const compactionPauseMs = 2;
/**
 * The pause after a compaction slice is at least this multiple of the slice's duration, so that a slow CPU still has
 * time for requests.
 */
const compactionPauseShare = 3;

export interface OpenedData {
  readonly data: DataDirectory<OpenedState>;
  readonly opened: OpenedState;
  readonly identityFile: IdentityFile;
  readonly heldState: HeldState;
}

/** The part of the environment that a member needs before it runs. */
type DataEnvironment = Omit<MemberEnvironment, 'startTransport' | 'soon' | 'onFailure'>;

const enoughSpace = { isLow: () => false };

/** Opens the data directory with its log and applied state, or creates it for a new member. */
export async function openData(
  settings: StoreSettings,
  environment: DataEnvironment,
  fail: (error: unknown) => void,
): Promise<OpenedData> {
  const {
    files,
    clock,
    randomness,
    logger,
    openStateDirectory,
    segmentBytes,
    lag,
    metrics,
    diskSpace = enoughSpace,
  } = environment;
  const heldState = new HeldState({ diskSpace, clock, logger, directory: settings.dataDir });
  const openDatabase = heldState.holding(environment.openDatabase ?? openDiskDatabase);
  const identity = { clusterId: settings.membership.clusterId, memberId: settings.membership.self.id };
  let opened: OpenedState | undefined;
  let identityFile: IdentityFile | undefined;
  const loadState = async ({ directory, isNew, onLocked }: StatePlace): Promise<OpenedState> => {
    if (!isNew && (await files.list(directory)).length === 0) throw dataMissingError(directory, 'the log exists');
    opened = await openState({
      directory,
      ...identity,
      initialMembership: toInitialMembership(settings.membership),
      valueCacheBytes: settings.valueCacheBytes,
      clock,
      onWrite: (durationMs) => metrics.stateWriteSeconds.observe(durationMs / 1000),
      onLocked,
      onFailure: fail,
      defer(slice, tookMs) {
        const pauseMs = Math.max(compactionPauseMs, compactionPauseShare * tookMs);
        clock.after(pauseMs, slice, { unref: true });
      },
      ...(lag && { lagMs: lag.stateMs }),
      openDatabase,
      diskSpace: heldState.diskSpace,
      ...(openStateDirectory && { openDirectory: openStateDirectory }),
    });
    if (!settings.forceNewCluster) rejectSwapped(settings, opened);
    return opened;
  };
  const loadOrRebuild = (place: StatePlace): Promise<OpenedState> =>
    loadState(place).catch(async (error: unknown) => {
      await setDamagedStateAside(error, { place, membership: settings.membership, openStateDirectory, logger });
      return await loadState({ ...place, isNew: true });
    });
  const home = { files, directory: settings.dataDir };
  try {
    const data = await openDataDirectory({
      ...home,
      walDirectory: settings.walDir,
      identity,
      clock,
      logger,
      async openState(place) {
        const creating = place.isNew ? createIdentityFile(home, emptyIdentity(settings, environment)) : undefined;
        const [state, created] = await allEnded([loadOrRebuild(place), Promise.resolve(creating)]);
        identityFile = created;
        return state;
      },
      ...(segmentBytes !== undefined && { segmentBytes }),
      ...(lag && { witnessLagMs: lag.witnessMs }),
      onSync(durationMs, bytes) {
        metrics.walSyncSeconds.observe(durationMs / 1000);
        metrics.walBytes.add(bytes);
      },
      onFailure: fail,
    });
    const { log } = data;
    const closeLog = (error: unknown): Promise<never> => endAfter(error, [() => log.close()]);
    identityFile ??= await openMigrating({ place: home, data, settings, randomness, logger }).catch(closeLog);
    await recordFounding(settings, files).catch(closeLog);
    return { data, opened: data.state, identityFile, heldState };
  } catch (error) {
    await opened?.state.close();
    throw clearly(settings.dataDir, error);
  } finally {
    // The callbacks above live as long as the member, and V8 lets them retain every variable that any closure here uses.
    // So none may hold the recovered log, or the state, which a snapshot can replace.
    opened = undefined;
  }
}

function emptyIdentity({ membership, initialClusterState }: StoreSettings, { randomness }: DataEnvironment): Identity {
  return createIdentity(membership, { origin: '', mayFound: initialClusterState === 'new', randomness });
}

/** Refuses a data directory whose own member list gives this member's name to another member. */
function rejectSwapped({ name, dataDir, membership }: StoreSettings, { store }: OpenedState): void {
  const { members } = store.membership;
  const owner = members.get(membership.self.id)?.name ?? '';
  if (owner === '' || owner === name || ![...members.values()].some((member) => member.name === name)) return;
  throw new OperatingError(
    'DATA_FOREIGN',
    `${dataDir} belongs to member ${owner}, but --name is ${name}, another member of the same cluster: give each member its own data directory back, or correct --name or --data-dir`,
  );
}

/**
 * Converts an operating system "disk full" error at startup to an OperatingError that says what to do. Returns other
 * errors unchanged.
 */
function clearly(directory: string, error: unknown): unknown {
  if (error instanceof OperatingError || !isDiskFull(error)) return error;
  return new OperatingError(
    'DATA_NO_ROOM',
    `no space left on the disk for ${directory} (${errorMessageOf(error)}): free some space, then restart`,
    { cause: error },
  );
}

/** Reconciles the recovered log with the applied state, and creates the state machine and the Raft core from them. */
export async function recoverMember(
  settings: StoreSettings,
  environment: DataEnvironment,
  { data, opened, identityFile, fail }: Omit<OpenedData, 'heldState'> & { readonly fail: (error: unknown) => void },
): Promise<{ readonly machine: StateMachine; readonly raft: Raft }> {
  const { log } = data;
  const { store, state } = opened;
  const { clock, randomness, endOfIteration, metrics, logger } = environment;
  const { watchProgressIntervalMs, authTokenTtlMs, membership, dataDir: directory } = settings;
  const fitting = await fitTogether(directory, { data, opened });
  const recovered = settings.forceNewCluster
    ? await forceNewCluster(fitting, {
        self: membership.self.id,
        directory,
        store,
        log,
        identityFile,
        randomness,
        logger,
      })
    : fitting;
  const { base, entries } = recovered;
  state.logSyncedTo(log.synced.index);
  const given = { clock, randomness, endOfIteration, metrics, logger: environment.logger, onFailure: fail };
  const options = { ...given, clientBudget: environment.clientBudget, watchProgressIntervalMs, authTokenTtlMs };
  const machine = new StateMachine(opened, options);
  // If a closure used `store`, Raft's `random` callback would retain it after a snapshot has replaced it.
  const { appliedIndex } = store;
  store.replayLogins(entries.filter(({ type, index }) => type === 'normal' && index <= appliedIndex));
  const lastIndex = entries.at(-1)?.index ?? base.index;
  const known = store.membership.config;
  const config = known ? decodeConfig(known) : newcomer;
  const raft = (environment.createRaft ?? createRaft)({
    id: membership.self.id,
    config,
    electionTimeoutTicks: settings.electionTicks,
    random: () => randomness.next(),
    preVote: settings.preVote,
    initial: {
      // Clamp the commit index to the last entry. It is written before the entries of its batch, and a crash may have
      // lost those entries.
      hardState: {
        ...recovered.hardState,
        commit: Math.min(Math.max(recovered.hardState.commit, appliedIndex), lastIndex),
      },
      snapshot: { ...base, config },
      entries,
      applied: appliedIndex,
      config,
    },
  });
  return { machine, raft };
}

/** The empty Raft configuration of a joining member that has not received its first snapshot yet. */
const newcomer: Config = { voters: [], votersOutgoing: [], learners: [] };

/**
 * Checks that the log and the applied state are consistent, and returns the log to start Raft with.
 * @throws OperatingError if they are inconsistent, such as when they date from different times.
 */
async function fitTogether(
  directory: string,
  { data, opened }: Pick<OpenedData, 'data' | 'opened'>,
): Promise<FittingLog> {
  const { log, recovered } = data;
  const { base, entries, hardState } = recovered;
  const { appliedIndex, appliedTerm } = opened.store;
  const rejection = (what: string): Error => dataCorruptError(directory, 0, what);
  if (appliedIndex < base.index) {
    throw rejection(`the log begins after entry ${base.index}, but the state ends with ${appliedIndex}`);
  }
  const applied = entries[appliedIndex - base.index - 1];
  if (applied && applied.term !== appliedTerm) {
    throw rejection(
      `the state holds entry ${appliedIndex} of term ${appliedTerm}, the log one of term ${applied.term}`,
    );
  }
  if (appliedIndex <= log.synced.index) return { base, entries, hardState };
  // The applied state can be ahead of the log only after an interrupted snapshot install, whose start the log must have
  // recorded.
  if (recovered.installing?.index !== appliedIndex) {
    throw rejection(`the state holds entry ${appliedIndex}, but the log ends with ${log.synced.index}`);
  }
  const position = { index: appliedIndex, term: appliedTerm };
  await log.restart(position);
  return { base: position, entries: [], hardState };
}
