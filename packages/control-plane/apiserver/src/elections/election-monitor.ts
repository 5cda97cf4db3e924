/**
 * Monitors all leader elections for the `/flotilla/elections` endpoint: the store's Raft election, fenced elections (in
 * which a deposed leader's writes are rejected), and elections that use only a Lease object. Each API server keeps the
 * history of leaders in memory.
 *
 * A dead leader remains the holder of its election until its lease expires. To show this earlier, an API server that
 * sees a keep-alive stream break writes a "disconnected" marker key to the store, and the server to which the holder
 * reconnects deletes the marker. The markers are informational only: they affect neither who leads nor whose writes are
 * accepted.
 */
import { type ElectionReport, type Lease, builtinElections, leases } from '@flotilla/api';
import { type Clock, type Logger, type NextRound, Wakeup, errorMessageOf, repeat } from '@flotilla/base';
import { type EtcdClient, type KeyValue, prefixRange } from '@flotilla/store-client';
import { type StoreChange, type StoreWatch, decodeStoreKey } from '../cache/store-watch.ts';
import { storedObject } from '../cache/stored-object.ts';
import {
  type Candidacy,
  type ElectionHistory,
  type Holder,
  electionNameOfLease,
  fencedState,
  isHeartbeatLease,
  leaseHolder,
  mirrorsFencedElection,
  recordHolders,
} from './holders.ts';
import { disconnectedKey, disconnectedPrefix, electionsPrefix, parseCandidateKey } from './keys.ts';
import { pruneLastWinners } from './limits.ts';

export interface ElectionMonitorOptions {
  readonly client: EtcdClient;
  readonly storeWatch: StoreWatch;
  readonly clock: Clock;
  readonly logger: Logger;
}

const leasesPrefix = leases.resource.storagePrefix;
const nodeLeasesPrefix = `${leasesPrefix}kube-node-lease/`;
/**
 * The key ranges that cover all Lease objects except those in `kube-node-lease`. Replacing a prefix's final slash with
 * `0`, the next ASCII character, gives the end of its range.
 */
const leaseRanges = [
  { key: leasesPrefix, rangeEnd: nodeLeasesPrefix },
  { key: nodeLeasesPrefix.replace(/\/$/, '0'), rangeEnd: leasesPrefix.replace(/\/$/, '0') },
];
/**
 * Delay between a change and the next read of the elections. It batches changes, and keeps the reads from competing
 * with a failover.
 */
const gatherMs = 200;
/**
 * Interval at which the store's Raft term is checked while Lease objects are being renewed. Polling is needed because
 * the store does not announce a new leader.
 */
const termCheckMs = 5_000;

export class ElectionMonitor {
  readonly #options: ElectionMonitorOptions;
  #history: ElectionHistory = new Map();
  #historyRevision = 0;
  #storeLeader: Holder | undefined;
  #termCheckedMs = -Infinity;
  /**
   * The time at which this server saw the last write to each Lease object, by storage key. It is used instead of
   * `renewTime`, because the holder's clock may differ from this server's.
   */
  readonly #renewedMs = new Map<string, number>();
  #marks: ReadonlySet<string> = new Set();
  /** The keep-alive streams that are open on this server. */
  readonly #streams = new Set<{ readonly lease: bigint }>();
  readonly #changed = new Wakeup();

  constructor(options: ElectionMonitorOptions) {
    this.#options = options;
  }

  /**
   * Reads the current state of all elections from the store.
   * @throws OperatingError if the store does not respond.
   */
  async report(signal: AbortSignal): Promise<ElectionReport> {
    await this.#refresh(signal);
    const rank = (method: string): number => Number(method !== 'raft');
    const elections = [...this.#history.values()];
    return { elections: elections.sort((a, b) => rank(a.method) - rank(b.method) || a.name.localeCompare(b.name)) };
  }

  /** Registers an open keep-alive stream for a lease. Call the returned function when the stream ends. */
  noteStream(lease: bigint): (ending: { readonly isBroken: boolean }) => void {
    const stream = { lease };
    this.#streams.add(stream);
    if (this.#marks.has(disconnectedKey(lease))) this.#changed.wake();
    return ({ isBroken }) => {
      this.#streams.delete(stream);
      if (!isBroken || [...this.#streams].some((other) => other.lease === lease)) return;
      // Write the marker key that shows the lease's holder as disconnected. The put fails if the holder has revoked its
      // lease, in which case no marker is needed.
      this.#options.client.kv.put({ key: disconnectedKey(lease), lease }).catch((error: unknown) => {
        this.#options.logger.debug('failed to mark a lease as disconnected', { error: errorMessageOf(error) });
      });
    };
  }

  /** Records changes as they happen and prunes the records of past elections, until the signal is aborted. */
  async run(signal: AbortSignal): Promise<void> {
    const { storeWatch, clock, logger } = this.#options;
    const { wake } = this.#changed;
    const onLeases = (changes: readonly StoreChange[]): void => {
      if (changes.filter((change) => this.#noteLease(change)).length > 0) wake();
      else this.#checkTerm(signal);
    };
    const ends = [
      storeWatch.subscribe(electionsPrefix, { onChanges: wake, onLost: wake }),
      storeWatch.subscribe(disconnectedPrefix, { onChanges: wake, onLost: wake }),
      storeWatch.subscribe(leasesPrefix, { onChanges: onLeases, onLost: wake }),
    ];
    const refresh = async (): Promise<NextRound> => {
      try {
        await this.#refresh(signal);
        await pruneLastWinners(this.#options.client, signal);
        return undefined;
      } catch (error) {
        logger.debug('failed to read the elections', { error: errorMessageOf(error) });
        return { delayMs: termCheckMs };
      }
    };
    await repeat(refresh, { clock, signal, periodMs: Infinity, gatherMs, wakeup: this.#changed });
    for (const end of ends) end();
  }

  /** Records a change to a Lease object. Returns true if the holder of an election may have changed. */
  #noteLease({ type, key, kv }: StoreChange): boolean {
    if (key.startsWith(nodeLeasesPrefix)) return false;
    if (type === 'delete') {
      this.#renewedMs.delete(key);
      return true;
    }
    this.#renewedMs.set(key, this.#options.clock.monotonicMs());
    const lease = this.#parseLease(kv);
    if (!lease || mirrorsFencedElection(lease)) return false;
    return (this.#history.get(electionNameOfLease(lease))?.holder ?? '') !== (lease.spec?.holderIdentity ?? '');
  }

  #checkTerm(signal: AbortSignal): void {
    const { client, clock, logger } = this.#options;
    if (client.endpoints.length === 1 || clock.monotonicMs() - this.#termCheckedMs < termCheckMs) return;
    this.#termCheckedMs = clock.monotonicMs();
    client.kv.range({ key: electionsPrefix, countOnly: true, serializable: true }, { signal }).then(
      ({ header }) => header.raftTerm !== this.#storeLeader?.term && this.#changed.wake(),
      (error: unknown) => logger.debug("failed to read the store's term", { error: errorMessageOf(error) }),
    );
  }

  async #refresh(signal: AbortSignal): Promise<void> {
    const { client, clock } = this.#options;
    const [keys, marks, ...objects] = await Promise.all([
      client.kv.range({ ...prefixRange(electionsPrefix), sortTarget: 'create', sortOrder: 'ascend' }, { signal }),
      client.kv.range({ ...prefixRange(disconnectedPrefix), keysOnly: true }, { signal }),
      ...leaseRanges.map((range) => client.kv.range(range, { signal })),
    ]);
    this.#marks = await this.#unmarkConnected(new Set(marks.kvs.map(decodeStoreKey)), signal);
    const leaseObjects = objects.flatMap(({ kvs }) => kvs).flatMap((kv) => this.#leaseObject(kv) ?? []);
    const candidacies = keys.kvs.flatMap((kv) => parseCandidacy(kv) ?? []);
    const fencedNames = new Set(candidacies.map(({ election }) => election));
    const holders = await Promise.all([
      this.#findStoreLeader(keys.header.raftTerm, signal),
      ...[...fencedNames].map((name) => {
        const line = candidacies.filter(({ election }) => election === name);
        return this.#fencedHolder(line, leaseObjects.find(({ holder }) => holder.name === name)?.lease, signal);
      }),
    ]);
    const unfenced = leaseObjects.map(({ holder }) => holder).filter(({ name }) => !fencedNames.has(name));
    // Discard this result if a concurrent refresh has already recorded a later revision.
    if (keys.header.revision < this.#historyRevision) return;
    this.#historyRevision = keys.header.revision;
    const all = [...holders.filter((holder) => holder !== undefined), ...unfenced];
    this.#history = recordHolders(this.#history, all, clock.wallMs());
  }

  /**
   * Deletes the "disconnected" markers of the leases that have a keep-alive stream on this server, and returns the
   * remaining markers.
   */
  async #unmarkConnected(marks: Set<string>, signal: AbortSignal): Promise<ReadonlySet<string>> {
    for (const key of [...this.#streams].map(({ lease }) => disconnectedKey(lease))) {
      if (marks.delete(key)) await this.#options.client.kv.deleteRange({ key }, { signal });
    }
    return marks;
  }

  /** Decodes a stored Lease. Returns undefined if it cannot be decoded, or is a heartbeat Lease and not an election. */
  #parseLease(kv: KeyValue): Lease | undefined {
    try {
      const lease = storedObject(leases.resource, kv).object as Lease;
      return isHeartbeatLease(lease) ? undefined : lease;
    } catch (error) {
      this.#options.logger.debug('failed to decode a Lease', { key: decodeStoreKey(kv), error: errorMessageOf(error) });
      return undefined;
    }
  }

  #leaseObject(kv: KeyValue): { readonly lease: Lease; readonly holder: Holder } | undefined {
    const { clock } = this.#options;
    const lease = this.#parseLease(kv);
    if (!lease) return undefined;
    const seenMs = this.#renewedMs.get(decodeStoreKey(kv));
    const writtenMs = Date.parse(lease.spec?.renewTime ?? '') || 0;
    const ageMs = seenMs === undefined ? clock.wallMs() - writtenMs : clock.monotonicMs() - seenMs;
    return { lease, holder: leaseHolder(lease, ageMs / 1000) };
  }

  /**
   * Returns the holder and state of a fenced election (one in which a deposed leader's writes are rejected).
   * @param line the candidates of the election, oldest first.
   */
  async #fencedHolder(
    line: readonly Candidacy[],
    mirror: Lease | undefined,
    signal: AbortSignal,
  ): Promise<Holder | undefined> {
    const [first] = line;
    if (!first) return undefined;
    const isDisconnected = ({ lease }: Candidacy): boolean => this.#marks.has(disconnectedKey(lease));
    const { ttlSeconds, grantedTtlSeconds } = await this.#options.client.lease.timeToLive(first.lease, { signal });
    // The store returns a TTL of -1 for a lease that has just expired.
    const secondsSinceRenewal = ttlSeconds < 0 ? Infinity : grantedTtlSeconds - ttlSeconds;
    const times = { durationSeconds: grantedTtlSeconds, secondsSinceRenewal };
    return {
      name: first.election,
      method: 'fenced',
      holder: first.identity,
      state: fencedState({ ...times, isDisconnected: isDisconnected(first) }),
      term: first.createRevision,
      candidates: line.filter((candidacy) => !isDisconnected(candidacy)).length,
      since: mirror?.spec?.holderIdentity === first.identity ? mirror.spec.acquireTime : undefined,
    };
  }

  /**
   * Returns the store's Raft leader, or undefined if no member reports a leader for the term.
   * @param term the Raft term from a linearizable read, which proves that the leader of that term was alive.
   */
  async #findStoreLeader(term: number, signal: AbortSignal): Promise<Holder | undefined> {
    const { client, logger } = this.#options;
    if (this.#storeLeader?.term === term) return this.#storeLeader;
    const limits = { timeoutMs: 2_000, signal };
    const askForLeader = async (endpoint: string): Promise<bigint> => {
      const { leader, raftTerm } = await client.maintenance.status(endpoint, limits);
      if (leader === 0n || raftTerm !== term) throw new Error(`${endpoint} reports no leader for term ${term}`);
      return leader;
    };
    try {
      const [leader, members] = await Promise.all([
        Promise.any(client.endpoints.map(askForLeader)),
        client.cluster.memberList({ ...limits, linearizable: false }),
      ]);
      const holder = members.find(({ id }) => id === leader)?.name ?? leader.toString(16);
      return (this.#storeLeader = { name: builtinElections.store, method: 'raft', holder, state: 'leading', term });
    } catch (error) {
      logger.debug("failed to find the store's leader", { error: errorMessageOf(error) });
      return undefined;
    }
  }
}

function parseCandidacy(kv: KeyValue): Candidacy | undefined {
  const parts = parseCandidateKey(decodeStoreKey(kv));
  if (!parts) return undefined;
  // The candidate's value is arbitrary bytes and may be empty, so truncate it and fall back to the lease id.
  const identity = Buffer.from(kv.value.subarray(0, 253)).toString() || `lease ${parts.lease}`;
  return { election: parts.name, identity, lease: kv.lease, createRevision: kv.createRevision };
}
