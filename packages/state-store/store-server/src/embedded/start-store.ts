/**
 * Embeds the store in a program; this is `flotilla/store` in the npm package. One or more members run in this process
 * and talk to each other and to clients over real sockets. Their data is kept in a directory or in memory.
 */
import { join } from 'node:path';
import {
  OperatingError,
  endAfter,
  parseOptions,
  silentLogger,
  sleep,
  systemClock,
  timeoutSignal,
} from '@flotilla/base';
import { type StateDirectory, createMemoryDatabases, createMemoryStateDirectory } from '@flotilla/mvcc';
import { startStore as startMember } from '../store.ts';
import { openDisk } from '../disk.ts';
import { createMemoryFiles } from '../log/memory-files.ts';
import { type StoreOptionValues, storeOptionTable, storeSettings } from '../config/options.ts';
import type { StoreOptions } from '../system-environment.ts';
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

export type { Store, StoreMember, FlagValue, StartStoreOptions } from './options.ts';

const maxMembers = 7;
const leaderTimeoutMs = 60_000;
const leaderPollMs = 10;
/** Size of a log segment for in-memory members. It can be small, because creating a segment in memory is cheap. */
const memorySegmentBytes = 4 * 1024 * 1024;
const ownFlags = new Set<string>([
  'name',
  'data-dir',
  'wal-dir',
  'listen-client-urls',
  'advertise-client-urls',
  'listen-peer-urls',
  'initial-advertise-peer-urls',
  'initial-cluster',
  'initial-cluster-state',
  'founded-marker',
  'peer-url-overrides',
  // This flag is disallowed because it would make each member form its own single-member cluster.
  'force-new-cluster',
  // An embedded store does not log.
  'log-outputs',
]);
/**
 * Default Raft timing of an embedded store, in milliseconds. It is shorter than etcd's, because members in one process
 * reach each other within milliseconds.
 */
const nearTiming = { 'heartbeat-interval': 50, 'election-timeout': 500 };

/**
 * Starts an embedded store. Resolves when the store is serving: a leader is elected, and each member has had a write
 * acknowledged. If the start fails, no member is left running.
 * @throws OperatingError `INVALID_OPTIONS`, listing every problem; or the member's own error if a data directory is
 *   lost, corrupt, in use or belongs to another cluster.
 */
export async function startStore(asked: StartStoreOptions = {}): Promise<Store> {
  const { members: count = 1, dataDir, flags = {} } = asked;
  const values = flagValues(count, flags);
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
  const started = await Promise.allSettled(
    onOneDisk(options).map(async (own) => {
      const first = await startMember(own);
      return { first, ...restartableMember(first, own) };
    }),
  );
  const members = started.flatMap((result) => (result.status === 'fulfilled' ? [result.value] : []));
  const closed = new AbortController();
  const close = async (): Promise<void> => {
    closed.abort();
    // Close all members at once and wait for each, so that nothing stays open even if one fails.
    const results = await Promise.allSettled(members.map((member) => member.closeForGood()));
    await directory?.close();
    for (const result of results) if (result.status === 'rejected') throw result.reason;
  };
  try {
    for (const result of started) if (result.status === 'rejected') throw result.reason;
    await Promise.all(members.map(({ first }) => Promise.race([first.ready, first.stopped])));
  } catch (error) {
    return await endAfter(error, [close]);
  }
  return {
    members: members.map(({ member }) => member),
    endpoints: members.flatMap(({ first }) => first.clientUrls.map((url) => new URL(url).host)),
    leader: () => untilLeader(members, closed.signal),
    close,
    [Symbol.asyncDispose]: close,
  };
}

/**
 * Validates the member count and the flags, and returns the parsed option values.
 * @throws OperatingError `INVALID_OPTIONS`, listing every problem.
 */
function flagValues(count: number, flags: NonNullable<StartStoreOptions['flags']>): Partial<StoreOptionValues> {
  const problems: string[] = [];
  if (!Number.isSafeInteger(count) || count < 1 || count > maxMembers) {
    problems.push(`members: ${count} is not an integer from 1 to ${maxMembers}`);
  }
  const argv: string[] = [];
  for (const [name, value] of Object.entries({ ...nearTiming, ...flags })) {
    if (ownFlags.has(name)) problems.push(`flags: ${name} is set by startStore`);
    else argv.push(`--${name}=${Array.isArray(value) ? value.join(',') : String(value)}`);
  }
  if (problems.length > 0) throw new OperatingError('INVALID_OPTIONS', problems.join('\n'));
  return parseOptions(storeOptionTable, { argv, env: {} });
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

async function untilLeader(members: readonly RestartableMember[], closed: AbortSignal): Promise<StoreMember> {
  const signal = AbortSignal.any([closed, timeoutSignal(leaderTimeoutMs)]);
  while (!signal.aborted) {
    // A deposed leader may still think that it leads an older term, so accept only a leader of the newest term.
    const newestTerm = Math.max(...members.map((one) => one.term()));
    const leader = members.find((one) => one.member.leads && one.term() === newestTerm);
    if (leader) return leader.member;
    await sleep(systemClock, leaderPollMs, signal);
  }
  const reason = closed.aborted ? 'the store is closed' : 'a majority of the members must be running';
  throw new OperatingError('NO_LEADER', `no member leads: ${reason}`);
}
