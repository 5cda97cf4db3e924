/**
 * Embeds the store in a program; this is `flotilla/store` in the npm package. One or more members run in this process
 * and talk to each other and to clients over real sockets. Their data is kept in a directory or in memory.
 */
import { join } from 'node:path';
import { OperatingError, endAfter, findUnknownOptions, silentLogger, systemClock, poll } from '@flotilla/base';
import { type StateDirectory, createMemoryDatabases, createMemoryStateDirectory } from '@flotilla/mvcc';
import { startStore as openMember } from '../store.ts';
import { openDisk } from '../disk.ts';
import { createMemoryFiles } from '../log/memory-files.ts';
import { type StoreOptionValues, storeSettings } from '../config/options.ts';
import type { StoreOptions } from '../system-environment.ts';
import { parseFlags } from './flags.ts';
import type { Store, StoreMember, StartStoreOptions } from './options.ts';
import { type PeerPort, closePeerPorts, openPeerPorts } from './peer-ports.ts';
import { type RestartableMember, restartableMember } from './restartable-member.ts';
import {
  type StoreDirectory,
  foundedDirectory,
  memberName,
  openStoreDirectory,
  withLostDataRemedy,
} from './store-directory.ts';
import { startThreadClock } from './thread-clock.ts';

export type { Store, StoreMember, FlagValue, StartStoreOptions } from './options.ts';
export type { EmbeddedMember, EmbeddedMemberStatus, MemberTlsFiles, StartMemberOptions } from './member-options.ts';
export { startMember } from './start-member.ts';

const maxMembers = 7;
const leaderTimeoutMs = 60_000;
const leaderPollMs = 10;
/** Size of a log segment for in-memory members. It can be small, because creating a segment in memory is cheap. */
const memorySegmentBytes = 4 * 1024 * 1024;
/** `force-new-cluster` would make each member form a cluster of its own. */
const reservedFlags = ['listen-client-urls', 'listen-peer-urls', 'force-new-cluster'];
/**
 * Default Raft timing of an embedded store, in milliseconds. It is shorter than etcd's, because members in one process
 * reach each other within milliseconds.
 */
const nearTiming = { 'heartbeat-interval': 50, 'election-timeout': 500 };

/** Resolves when a leader is elected, and each member has had a write acknowledged. A failed start leaves nothing running. */
export async function startStore(asked: StartStoreOptions = {}): Promise<Store> {
  const { members: count = 1, dataDir } = asked;
  const values = flagValues(count, asked);
  if (dataDir === undefined && values['auto-tls'] === true) {
    throw new OperatingError('INVALID_OPTIONS', 'flags: auto-tls needs a dataDir in which to store the certificate');
  }
  const ports = await openPeerPorts(count);
  const numbers = ports.map(({ port }) => port);
  let directory: StoreDirectory | undefined;
  try {
    if (dataDir !== undefined) directory = await openStoreDirectory(dataDir, numbers);
    const firstPorts = directory?.firstPorts ?? numbers;
    return await startMembers(
      ports.map((_, index) => memberOptions({ index, ports, firstPorts, dataDir, values })),
      directory,
    );
  } catch (error) {
    const explained = dataDir === undefined ? error : withLostDataRemedy(error, dataDir);
    return await endAfter(explained, [() => closePeerPorts(ports), () => directory?.close()]);
  }
}

async function startMembers(options: readonly StoreOptions[], directory: StoreDirectory | undefined): Promise<Store> {
  /** The ids of the members on one side of the partition. Empty if there is no partition. */
  let side: readonly bigint[] = [];
  const areApart = (one: bigint, other: bigint): boolean => side.includes(one) !== side.includes(other);
  const clock = startThreadClock();
  const started = await Promise.allSettled(
    onOneDisk(options).map(async (given) => {
      let id = 0n;
      const own = { ...given, clock, isCutOff: (peer: bigint) => areApart(id, peer) };
      const first = await openMember(own);
      id = first.status().memberId;
      return { id, first, ...restartableMember(first, own) };
    }),
  );
  const members = started.flatMap((result) => (result.status === 'fulfilled' ? [result.value] : []));
  const closed = new AbortController();
  const close = async (): Promise<void> => {
    closed.abort();
    // Close all members at once and wait for each, so that nothing stays open even if one fails.
    const results = await Promise.allSettled(members.map((member) => member.closeForGood()));
    clock.cancel();
    await directory?.close();
    for (const result of results) if (result.status === 'rejected') throw result.reason;
  };
  try {
    for (const result of started) if (result.status === 'rejected') throw result.reason;
    await Promise.all(members.map(({ first }) => Promise.race([first.ready, first.stopped])));
  } catch (error) {
    return await endAfter(error, [close]);
  }
  const withMajority = () =>
    members.filter((one) => 2 * members.filter(({ id }) => !areApart(one.id, id)).length > members.length);
  return {
    members: members.map(({ member }) => member),
    endpoints: members.flatMap(({ first }) => first.clientUrls.map((url) => new URL(url).host)),
    leader: () => untilLeader(withMajority, closed.signal),
    partition(chosen) {
      const ids = members.filter(({ member }) => chosen.includes(member)).map(({ id }) => id);
      if (ids.length === 0 || ids.length === members.length || ids.length !== new Set(chosen).size)
        throw new OperatingError('INVALID_OPTIONS', "partition needs some, but not all, of this store's members");
      side = ids;
    },
    heal: () => void (side = []),
    close,
    [Symbol.asyncDispose]: close,
  };
}

/**
 * Validates the options, and returns the parsed flags.
 * @throws OperatingError `INVALID_OPTIONS`, listing every problem.
 */
function flagValues(count: number, asked: StartStoreOptions): Partial<StoreOptionValues> {
  const problems = findUnknownOptions(asked, ['members', 'dataDir', 'flags']);
  if (!Number.isSafeInteger(count) || count < 1 || count > maxMembers) {
    problems.push(`members: ${count} is not an integer from 1 to ${maxMembers}`);
  }
  return parseFlags({ ...nearTiming, ...asked.flags }, { caller: 'startStore', reserved: reservedFlags, problems });
}

function memberOptions(given: {
  readonly index: number;
  readonly ports: readonly PeerPort[];
  readonly firstPorts: readonly number[];
  readonly dataDir: string | undefined;
  readonly values: Partial<StoreOptionValues>;
}): StoreOptions {
  const { index, ports, firstPorts, dataDir, values } = given;
  const peerUrls = ports.map(({ port }) => `http://127.0.0.1:${port}`);
  const firstUrls = firstPorts.map((port) => `http://127.0.0.1:${port}`);
  const withNames = (urls: readonly string[]): string => urls.map((url, i) => `${memberName(i)}=${url}`).join(',');
  const clientUrl = `${values['cert-file'] === undefined && values['auto-tls'] !== true ? 'http' : 'https'}://127.0.0.1:0`;
  const settings = storeSettings({
    ...values,
    name: memberName(index),
    'data-dir': join(dataDir ?? '/memory', memberName(index)),
    'listen-client-urls': [clientUrl],
    'advertise-client-urls': [clientUrl],
    'listen-peer-urls': peerUrls.slice(index, index + 1),
    'peer-url-overrides': withNames(peerUrls),
    'initial-advertise-peer-urls': firstUrls.slice(index, index + 1),
    'initial-cluster': withNames(firstUrls),
    ...(dataDir !== undefined && { 'founded-marker': join(foundedDirectory(dataDir), memberName(index)) }),
  });
  const peerListeners = ports.slice(index, index + 1).map(({ listener }) => listener);
  return { settings, peerListeners, ...(dataDir === undefined && inMemory()) };
}

/** Lets one thread write the logs of all members. Starting a thread for each member would dominate the start time. */
function onOneDisk(members: readonly StoreOptions[]): readonly StoreOptions[] {
  const [first] = members;
  if (!first) return members;
  const { files } = openDisk(first, silentLogger);
  return members.map((options) => ({ files, ...options }));
}

/**
 * Returns in-memory files and databases for one member. They outlive the member, so that it can be restarted with its
 * data.
 */
function inMemory(): Pick<StoreOptions, 'files' | 'openDatabase' | 'openStateDirectory' | 'segmentBytes'> {
  const databases = createMemoryDatabases({ keepsBatches: false });
  const files = createMemoryFiles();
  let stateDirectory: StateDirectory | undefined;
  return {
    files,
    openDatabase: databases.open,
    openStateDirectory(path) {
      // Create a placeholder entry in the state directory. The in-memory databases are not files, and a restarted
      // member would treat an empty state directory as lost data.
      void files.makeDirectory(join(path, 'databases'));
      return (stateDirectory ??= createMemoryStateDirectory(path, databases));
    },
    segmentBytes: memorySegmentBytes,
  };
}

async function untilLeader(candidates: () => readonly RestartableMember[], closed: AbortSignal): Promise<StoreMember> {
  const findLeader = (): StoreMember | 'closed' | undefined => {
    if (closed.aborted) return 'closed';
    const members = candidates();
    // A deposed leader may still think that it leads an older term, so accept only a leader of the newest term.
    const newestTerm = Math.max(...members.map((one) => one.term()));
    return members.find((one) => one.member.leads && one.term() === newestTerm)?.member;
  };
  const leader = await poll(findLeader, { clock: systemClock, interval: leaderPollMs, timeoutMs: leaderTimeoutMs });
  if (typeof leader === 'object') return leader;
  const reason = closed.aborted ? 'the store is closed' : 'a majority of the members must be running and connected';
  throw new OperatingError('NO_LEADER', `no member leads: ${reason}`);
}
