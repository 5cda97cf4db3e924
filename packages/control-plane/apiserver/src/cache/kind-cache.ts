/**
 * The watch cache of one resource. It contains the current objects, in the store's key order, and a window of recent
 * events. It is loaded on first use and then updated from the store watch.
 *
 * The cache subscribes to the store watch before it lists the objects. So every later change is either already in the
 * list (its revision is not greater than the list's) or is buffered in `pending` and applied afterwards:
 *
 *     subscribed at 10, list read at 14, changes 12, 13, 15 arrive meanwhile
 *     -> the list includes 12 and 13, so they are dropped; 15 is applied on top
 *
 * Invariants: `objects` equals the store's contents under the prefix at `revision`, and the window contains every event
 * after its start revision.
 */
import {
  type Clock,
  InFlightMap,
  type Logger,
  type NextRound,
  type Randomness,
  errorMessageOf,
  markHandled,
  repeat,
  unlessAborted,
  withAnySignal,
} from '@flotilla/base';
import type { Resource } from '@flotilla/api';
import { type EtcdClient, type KeyValue, prefixRange } from '@flotilla/store-client';
import type { DecryptedKeyValue } from '../store/decrypted.ts';
import type { ClientMemory } from '../request/client-memory.ts';
import { groupsOf, iterationEnd, nextStep, stepObjects } from '../request/scheduler.ts';
import { CacheEvent, type Selects } from './cache-event.ts';
import type { WindowLimits } from './event-window.ts';
import { type IndexedValues, IndexedWatchers, MultiMap, nodeNameField } from './indexes.ts';
import { createPacker } from './packed-version.ts';
import { RecentEvents } from './recent-events.ts';
import { SortedKeys } from './sorted-keys.ts';
import { type StoreChange, type StoreWatch, type Subscriber, decodeStoreKey } from './store-watch.ts';
import { type Draft, type Version, storedVersion, unreadableValue } from './version.ts';
import { type Backlog, type History, type QueueLimits, Watcher, replay } from './watcher.ts';

export interface KindCacheOptions {
  readonly resource: Resource;
  readonly client: EtcdClient;
  readonly storeWatch: StoreWatch;
  readonly logger: Logger;
  readonly clock: Clock;
  readonly randomness: Randomness;
  /** Limits of the events kept for watches that start in the past. */
  readonly window: WindowLimits;
  /** Limits of each watcher's queue of undelivered events. */
  readonly queue: QueueLimits;
  readonly memory: ClientMemory;
}

export interface WatchStart extends IndexedValues {
  /** The watcher receives only objects whose storage key has this prefix. */
  readonly prefix: string;
  readonly selects: Selects;
  /**
   * The revision after which the watch starts, replaying events from the window. If absent, the watch starts with the
   * current objects.
   */
  readonly after?: number;
  /** If true, a bookmark marks the end of the initial events. */
  readonly markInitialEnd?: boolean;
  readonly disconnect?: (() => void) | undefined;
}

interface ListBounds extends IndexedValues {
  readonly limit?: number;
}

/** A listener that is notified of each change to the cache synchronously, as soon as the change is visible to reads. */
export interface Follower {
  /** Called when the cache has been loaded or reloaded. The given object versions replace all earlier ones. */
  onState(versions: Iterable<Version>): void;
  onEvent(event: CacheEvent): void;
}

/** The objects that the store contained at one revision, by key. */
interface Listed {
  readonly objects: Map<string, Version>;
  readonly revision: number;
}

/** The first page of a load is short, and its objects show how many make a page of `maxBytes`. */
const loadPage = { firstLimit: 50, maxLimit: 1_000, maxBytes: 4 * 1024 * 1024 };

export class KindCache implements Subscriber, History {
  readonly #options: KindCacheOptions;
  readonly #watchers: IndexedWatchers;
  readonly #followers: Follower[] = [];
  readonly #recent: RecentEvents;
  #objects = new Map<string, Version>();
  /** Keys whose current value cannot be decoded as an object. */
  readonly #unreadable = new Set<string>();
  /** The last revision that wrote or replaced such a value. No watch may replay it, because it looks like a deletion. */
  #unreadableRevision = 0;
  /**
   * The objects that this server is currently writing, by key. An entry is removed when the store watch reports a
   * change to its key.
   */
  readonly #drafts = new InFlightMap<string, Draft>();
  /**
   * The number of objects up to which nothing is packed (delta-compressed). In a larger collection, object versions are
   * packed as their events age.
   */
  readonly #unpackedMax: number;
  readonly #pack = createPacker();
  /**
   * Maps an object version to its packed (compressed) form. Each version appears in two events, as `current` and as
   * `previous`, and must be packed only once.
   */
  readonly #packed = new WeakMap<Version, Version>();
  #keys = new SortedKeys();
  #byNode = new MultiMap<Version>();
  /** The revision at which the objects were listed. It is 0 before the first load, and after a load has failed. */
  #loadRevision = 0;
  /** Buffers the changes that arrive while the objects are being listed. Undefined when no load is in progress. */
  #pending: StoreChange[] | undefined;
  #hasLostChanges = false;
  #loading: Promise<void> | undefined;
  #unsubscribe: (() => void) | undefined;
  readonly #closed = new AbortController();

  constructor(options: KindCacheOptions) {
    this.#options = options;
    const { client, clock, logger, resource, window } = options;
    this.#watchers = new IndexedWatchers(resource.storagePrefix);
    this.#unpackedMax = window.capacity / 4;
    this.#recent = new RecentEvents({
      client,
      clock,
      logger,
      limits: window,
      prefix: resource.storagePrefix,
      decode: (kv) => this.#decode(kv, decodeStoreKey(kv)),
      onAged: (event) => this.#packEvent(event),
    });
  }

  /**
   * Resolves when the cache is loaded. The first call starts the load, and later calls wait for a load that is in
   * progress.
   */
  async ready(): Promise<void> {
    this.#unsubscribe ??= this.#options.storeWatch.subscribe(this.#options.resource.storagePrefix, this);
    if (this.#loadRevision === 0 || this.#pending) this.#loading ??= this.#load();
    await this.#loading;
  }

  /** Whether reads can be answered without waiting. */
  get isReady(): boolean {
    return this.#loadRevision > 0 && !this.#pending;
  }

  /** True if the cache has missed changes, so that its followers have an outdated state until it is loaded again. */
  get isReloading(): boolean {
    return this.#hasLostChanges && !this.isReady;
  }

  /** The store revision that the cache's current contents reflect. */
  get revision(): number {
    return Math.max(this.#loadRevision, this.#options.storeWatch.revision);
  }

  /** The oldest revision at which a watch can start. */
  get windowStart(): number {
    return Math.max(this.#recent.start, this.#unreadableRevision);
  }

  get size(): number {
    return this.#objects.size;
  }

  /**
   * Waits until the cache is loaded and resolves to true. Resolves to false if the signal is aborted first, for example
   * because the store does not respond.
   */
  async loaded(signal: AbortSignal): Promise<boolean> {
    try {
      if (!this.isReady) await unlessAborted(this.ready(), signal);
    } catch (error) {
      if (!signal.aborted) throw error;
    }
    return this.isReady;
  }

  /**
   * Loads the cache, and tries again with backoff after each failure, which it logs. Resolves when the cache is loaded
   * or closed, or when the signal is aborted.
   */
  async loadWithRetries(signal: AbortSignal = this.#closed.signal): Promise<void> {
    const { clock, logger, randomness, resource } = this.#options;
    const warning = { logger, message: 'failed to sync a watch cache', fields: { resource: resource.plural } };
    const backoff = { initialMs: 500, maxMs: 60_000 };
    await withAnySignal([signal, this.#closed.signal], (ended) => {
      const load = async (): Promise<NextRound> => {
        while (!this.isReady && !ended.aborted) await this.loaded(signal);
        return 'stop';
      };
      return repeat(load, { clock, randomness, signal: ended, periodMs: 0, backoff, warning });
    });
  }

  /**
   * Waits until the cache has reached `revision` and resolves to true. Resolves to false if the signal is aborted
   * first.
   */
  async reached(revision: number, signal: AbortSignal): Promise<boolean> {
    if (!(await this.loaded(signal))) return false;
    if (this.revision >= revision) return true;
    return this.#options.storeWatch.reached(revision, signal);
  }

  get(key: string): Version | undefined {
    return this.#objects.get(key);
  }

  /**
   * Returns true if the store has a value at this key that cannot be decoded. Such an object must not be reported as
   * absent.
   */
  isUnreadable(key: string): boolean {
    return this.#unreadable.has(key);
  }

  /**
   * Checks that no object under a prefix, or none with this name, is missing from the cache.
   * @throws ApiError InternalError if a stored value cannot be decoded, because readers would take it for deleted
   */
  checkReadable(prefix: string, name: string | undefined): void {
    for (const key of this.#unreadable)
      if (key.startsWith(prefix) && (name === undefined || key.endsWith(`/${name}`))) throw unreadableValue(key);
  }

  /** Tests the first `limit` objects under a prefix, in the store's key order, and returns those that match `selects`. */
  list(prefix: string, selects: Selects, bounds: ListBounds = {}): Version[] {
    return this.#candidates(prefix, bounds).filter(selects);
  }

  /**
   * Returns up to `limit` matching objects, and yields between steps. The result is from the revision at which the
   * first step runs.
   */
  *select(prefix: string, selects: Selects, bounds: ListBounds): Generator<void, Version[]> {
    const { limit = Infinity } = bounds;
    // A page that the first objects fill needs no snapshot of the others.
    const first = limit <= stepObjects ? this.list(prefix, selects, bounds) : [];
    if (first.length === limit) return first;
    const selected: Version[] = [];
    let tested = 0;
    for (const version of this.#candidates(prefix, { ...bounds, limit: Infinity })) {
      if (selects(version) && selected.push(version) >= limit) break;
      if (++tested % stepObjects === 0) yield;
    }
    return selected;
  }

  /** Returns the objects under a prefix that the indexes can't rule out, in the store's key order. */
  #candidates(prefix: string, { limit = Infinity, name, nodeName }: ListBounds): Version[] {
    const { namespaced, storagePrefix } = this.#options.resource;
    if (name !== undefined && (!namespaced || prefix.length > storagePrefix.length)) {
      const version = this.get(prefix + name);
      return version ? [version] : [];
    }
    if (nodeName !== undefined) {
      const onNode = [...this.onNode(nodeName)].filter(({ key }) => key.startsWith(prefix));
      return onNode.sort((a, b) => (a.key < b.key ? -1 : 1)).slice(0, limit);
    }
    const versions: Version[] = [];
    for (const keys of this.#keys.below(prefix)) {
      for (const key of keys) {
        const version = this.#objects.get(key);
        if (version && versions.push(version) >= limit) return versions;
      }
    }
    return versions;
  }

  /** Returns the cached objects with this `spec.nodeName`, in no particular order. */
  onNode(nodeName: string): Iterable<Version> {
    return this.#byNode.get(nodeName);
  }

  /** Returns the number of cached objects under a key prefix. */
  count(prefix: string): number {
    return [...this.#keys.below(prefix)].reduce((sum, { length }) => sum + length, 0);
  }

  /**
   * Registers a listener that follows the cache's contents. It receives the current objects immediately if the cache is
   * loaded, and then every later change.
   */
  follow(follower: Follower): void {
    this.#followers.push(follower);
    if (this.isReady) follower.onState(this.#objects.values());
  }

  /**
   * Registers an object that this server is about to write, so that the resulting watch event does not have to be
   * parsed. The writer must call `forget` if the write fails.
   */
  expect(draft: Draft): void {
    if (this.isReady) this.#drafts.set(draft.key, draft);
  }

  forget({ key }: Draft): void {
    this.#drafts.delete(key);
  }

  /** Tries to extend the window of recent events back to `revision`. Check `windowStart` for the result. */
  reachBack(revision: number): Promise<void> {
    return this.#recent.reachBack(revision);
  }

  /** Drops the events that have exceeded the window's maximum age. */
  expire(): void {
    this.#recent.expire();
  }

  /** Starts a watch. The caller must have checked that `start.after` is within the event window. */
  watch(start: WatchStart): Watcher {
    const { prefix, after } = start;
    const selects: Selects = (version) => version.key.startsWith(prefix) && start.selects(version);
    const { queue: limits, memory, clock } = this.#options;
    const watcher = new Watcher({
      selects,
      after: Math.max(after ?? 0, this.revision),
      backlog: after === undefined ? this.#present(start) : this.#since(after, selects),
      limits,
      history: this,
      memory,
      clock,
      disconnect: start.disconnect,
    });
    this.#watchers.add(watcher, prefix, start);
    return watcher;
  }

  eventsAfter(revision: number): readonly CacheEvent[] | undefined {
    return revision < this.windowStart ? undefined : this.#recent.after(revision);
  }

  onChanges(changes: readonly StoreChange[]): void {
    // If the cache failed to load, the changes are dropped, because the next load lists the objects at a later
    // revision.
    if (this.#pending) this.#pending.push(...changes);
    else if (this.isReady) for (const change of changes) this.#apply(change);
  }

  onLost(): void {
    this.#hasLostChanges = true;
    this.#watchers.end();
    this.#drafts.clear();
    this.#pending = [];
    // Reload the cache now instead of on the next read. Listeners of the cache, such as the index of RBAC roles, use
    // their old state until the load succeeds.
    void this.loadWithRetries();
  }

  /** Ends all watchers and unsubscribes from the store watch. The cache must not be used afterwards. */
  close(): void {
    this.#closed.abort();
    this.#unsubscribe?.();
    this.#watchers.end();
  }

  #present(start: WatchStart): Backlog {
    const { revision } = this;
    const versions = this.#candidates(start.prefix, start);
    function* initialEvents(): Backlog {
      for (const version of versions) yield start.selects(version) ? { type: 'ADDED', version } : undefined;
      if (start.markInitialEnd === true) yield { type: 'BOOKMARK', revision, initialEventsEnd: true };
    }
    return initialEvents();
  }

  #since(revision: number, selects: Selects): Backlog | undefined {
    const events = this.#recent.after(revision);
    return events.length > 0 ? replay(events, selects) : undefined;
  }

  /** Lists the objects and replaces the cache's contents with them. Only one load runs at a time. */
  async #load(): Promise<void> {
    try {
      // Wait until the store watch is established before listing. Otherwise changes between the list and the start of
      // the watch would be missed.
      await this.#options.storeWatch.standing;
      for (;;) {
        const pending: StoreChange[] = [];
        this.#pending = pending;
        const list = await this.#read();
        // If the store watch missed changes during the list, `onLost` has replaced the `#pending` buffer, and the
        // objects must be listed again.
        if (this.#pending === pending) return this.#replaceContents(list, pending);
      }
    } catch (error) {
      this.#pending = undefined;
      this.#loadRevision = 0;
      throw error;
    } finally {
      this.#loading = undefined;
    }
  }

  #replaceContents({ objects, revision }: Listed, pending: readonly StoreChange[]): void {
    this.#objects = objects;
    this.#keys = new SortedKeys();
    for (const key of objects.keys()) this.#keys.add(key);
    this.#byNode = new MultiMap();
    for (const version of objects.values()) this.#byNode.add(nodeNameField(version), version);
    this.#recent.restart(revision);
    this.#loadRevision = revision;
    this.#pending = undefined;
    for (const follower of this.#followers) follower.onState(objects.values());
    for (const change of pending) this.#apply(change);
  }

  async #read(): Promise<Listed> {
    const { client, resource } = this.#options;
    this.#unreadable.clear();
    const objects = new Map<string, Version>();
    const readPage = (key: string, revision: number, limit: number) =>
      client.kv.range({ ...prefixRange(resource.storagePrefix), key, limit, revision });
    let page = await readPage(resource.storagePrefix, 0, loadPage.firstLimit);
    const { revision } = page.header;
    for (;;) {
      const last = page.more ? page.kvs.at(-1) : undefined;
      const next = last && readPage(`${decodeStoreKey(last)}\0`, revision, nextPageLimit(page.kvs));
      if (next) {
        // Yield to the event loop so that the request is sent, and the store reads the next page while this page is
        // decoded.
        markHandled(next);
        await iterationEnd();
      }
      for (const [index, kvs] of [...groupsOf(page.kvs, ({ value }) => value.length)].entries()) {
        if (index > 0) await nextStep();
        for (const kv of kvs) {
          const version = this.#presentVersion(kv);
          if (version) objects.set(version.key, objects.size < this.#unpackedMax ? version : this.#pack(version));
        }
      }
      if (!next) return { objects, revision };
      page = await next;
    }
  }

  #presentVersion(kv: KeyValue, key = decodeStoreKey(kv)): Version | undefined {
    const version = this.#decode(kv, key);
    if (version) this.#unreadable.delete(key);
    else this.#unreadable.add(key);
    return version;
  }

  #decode({ value, modRevision: revision, isOutdated }: DecryptedKeyValue, key: string): Version | undefined {
    try {
      const { resource } = this.#options;
      const draft = this.#drafts.get(key);
      const version = draft?.value.equals(value) ? draft.at(revision) : storedVersion(resource, key, value, revision);
      return isOutdated === true ? { ...version, isOutdated } : version;
    } catch (error) {
      // The value has another format, or its encryption key is missing. The other objects can still be read by name.
      this.#options.logger.error('failed to decode a stored value', { key, revision, error: errorMessageOf(error) });
      return undefined;
    }
  }

  #packEvent(event: CacheEvent): CacheEvent {
    if (this.size <= this.#unpackedMax) return event;
    const { revision, previous, current } = event;
    return new CacheEvent(revision, previous && this.#packVersion(previous), current && this.#packVersion(current));
  }

  /**
   * Returns the packed form of an object version. If the version is the object's current one, it is also replaced in
   * the cache.
   */
  #packVersion(version: Version): Version {
    const packed = this.#packed.get(version) ?? this.#pack(version);
    if (packed === version) return version;
    this.#packed.set(version, packed);
    if (this.#objects.get(version.key) !== version) return packed;
    this.#objects.set(version.key, packed);
    this.#byNode.delete(nodeNameField(version), version);
    this.#byNode.add(nodeNameField(packed), packed);
    return packed;
  }

  #apply({ type, key, revision, kv }: StoreChange): void {
    if (revision <= this.#loadRevision) return;
    const previous = this.#objects.get(key);
    const wasUnreadable = this.#unreadable.has(key);
    const current = type === 'put' ? this.#presentVersion(kv, key) : undefined;
    if (wasUnreadable || (type === 'put' && !current)) {
      this.#unreadableRevision = revision;
      this.#watchers.end();
    }
    this.#drafts.delete(key);
    if (type === 'delete') this.#unreadable.delete(key);
    if (!previous && !current) return;
    if (previous) this.#byNode.delete(nodeNameField(previous), previous);
    if (current) {
      this.#byNode.add(nodeNameField(current), current);
      if (!previous) this.#keys.add(key);
      this.#objects.set(key, current);
    } else {
      this.#objects.delete(key);
      this.#keys.delete(key);
    }
    const event = new CacheEvent(revision, previous, current);
    this.#recent.push(event);
    for (const follower of this.#followers) follower.onEvent(event);
    this.#watchers.offer(event, key);
  }
}

function nextPageLimit(page: readonly KeyValue[]): number {
  const bytes = page.reduce((sum, { value }) => sum + value.length, 1);
  return Math.min(loadPage.maxLimit, Math.ceil((page.length * loadPage.maxBytes) / bytes));
}
