/**
 * The watch cache of one resource: its present objects, in the store's order, and the window of its recent events. It loads
 * when it is first used and follows the store watch from then on.
 *
 * Loading meets the watch like this. The subscription comes first, so every change after it is either in the list that is
 * read next (its revision is not above the list's) or waits in `pending`:
 *
 *     subscribed at 10, list read at 14, changes 12, 13, 15 arrive meanwhile
 *     -> the list holds 12 and 13; they are dropped; 15 is applied on top
 *
 * Invariants: `objects` is the store's state of the prefix at `revision`; the window holds every event after its start.
 */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { type Clock, InFlightMap, type Logger, markHandled, errorMessageOf, unlessAborted } from '@flotilla/base';
import type { Resource } from '@flotilla/api';
import { type EtcdClient, type KeyValue, prefixRange } from '@flotilla/etcd-client';
import type { DecryptedKeyValue } from '../store/decrypted.ts';
import { CacheEvent, type Selects, type WatchItem } from './cache-event.ts';
import type { WindowLimits } from './event-window.ts';
import { type IndexedValues, IndexedWatchers, MultiMap, nodeNameField } from './indexes.ts';
import { createPacker } from './packed-version.ts';
import { RecentEvents } from './recent-events.ts';
import { SortedKeys } from './sorted-keys.ts';
import { type StoreChange, type StoreWatch, type Subscriber, decodeStoreKey } from './store-watch.ts';
import { type Draft, type Version, storedVersion } from './version.ts';
import { type Bookmark, type QueueLimits, Watcher } from './watcher.ts';

export interface KindCacheOptions {
  readonly resource: Resource;
  readonly client: EtcdClient;
  readonly storeWatch: StoreWatch;
  readonly logger: Logger;
  readonly clock: Clock;
  /** Limits of the events kept for watches that start in the past. */
  readonly window: WindowLimits;
  /** Limits of the events that wait for one watcher. */
  readonly queue: QueueLimits;
}

export interface WatchStart extends IndexedValues {
  /** Keys that the watcher may see begin with this. */
  readonly prefix: string;
  readonly selects: Selects;
  /** Start after this revision, from the window; absent: with the present state. */
  readonly after?: number;
  /** After the present state, a bookmark that says so. */
  readonly markInitialEnd?: boolean;
}

interface ListBounds extends Pick<IndexedValues, 'nodeName'> {
  readonly limit?: number;
}

/** A listener that is told of each change in the same turn in which reads begin to show it. */
export interface Follower {
  /** The cache was loaded or reloaded: these versions replace all earlier ones. */
  onState(versions: Iterable<Version>): void;
  onEvent(event: CacheEvent): void;
}

const loadPageLimit = 1_000;

export class KindCache implements Subscriber {
  readonly #options: KindCacheOptions;
  readonly #watchers = new IndexedWatchers();
  readonly #followers: Follower[] = [];
  readonly #recent: RecentEvents;
  #objects = new Map<string, Version>();
  /** Keys whose current value cannot be decoded as an object. */
  readonly #unreadable = new Set<string>();
  /** The objects that this server is writing, by key, until the store reports a change there. */
  readonly #drafts = new InFlightMap<string, Draft>();
  /** In a larger collection, versions are packed as their events age. */
  readonly #unpackedMax: number;
  readonly #pack = createPacker();
  /** A version is in two events, and is packed once. */
  readonly #packed = new WeakMap<Version, Version>();
  #keys = new SortedKeys();
  #byNode = new MultiMap<Version>();
  #loadRevision = 0;
  /** Changes that arrive while the list is read; undefined once it is there. */
  #pending: StoreChange[] | undefined;
  #loading: Promise<void> | undefined;
  #unsubscribe: (() => void) | undefined;

  constructor(options: KindCacheOptions) {
    this.#options = options;
    const { client, clock, logger, resource, window } = options;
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

  /** Loads on the first call; every later one waits for a load that is under way. */
  async ready(): Promise<void> {
    this.#unsubscribe ??= this.#options.storeWatch.subscribe(this.#options.resource.storagePrefix, this);
    if (this.#loadRevision === 0 || this.#pending) this.#loading ??= this.#load();
    await this.#loading;
  }

  /** Whether reads can be answered without waiting. */
  get isReady(): boolean {
    return this.#loadRevision > 0 && !this.#pending;
  }

  /** The store's revision that the present state is of. */
  get revision(): number {
    return Math.max(this.#loadRevision, this.#options.storeWatch.revision);
  }

  /** Watches may start at this revision or later. */
  get windowStart(): number {
    return this.#recent.start;
  }

  get size(): number {
    return this.#objects.size;
  }

  /** Resolves true once reads can be answered, false when the signal is aborted first: the store may never answer. */
  async loaded(signal: AbortSignal): Promise<boolean> {
    try {
      if (!this.isReady) await unlessAborted(this.ready(), signal);
    } catch (error) {
      if (!signal.aborted) throw error;
    }
    return this.isReady;
  }

  /** Resolves true once the state is at `revision` or later, false when the signal is aborted first. */
  async reached(revision: number, signal: AbortSignal): Promise<boolean> {
    if (!(await this.loaded(signal))) return false;
    if (this.revision >= revision) return true;
    return this.#options.storeWatch.reached(revision, signal);
  }

  get(key: string): Version | undefined {
    return this.#objects.get(key);
  }

  /** Whether there is something at the key that can't be read: then the object is not absent. */
  isUnreadable(key: string): boolean {
    return this.#unreadable.has(key);
  }

  /** How many stored values below a prefix can't be read, and so are missing from lists. */
  countUnreadable(prefix: string): number {
    return [...this.#unreadable].filter((key) => key.startsWith(prefix)).length;
  }

  /** The present versions below a prefix that are selected, in the store's order; only the first `limit`. */
  list(prefix: string, selects: Selects, { limit = Infinity, nodeName }: ListBounds = {}): Version[] {
    if (nodeName !== undefined) {
      const selected = [...this.onNode(nodeName)].filter(
        (version) => version.key.startsWith(prefix) && selects(version),
      );
      return selected.sort((a, b) => (a.key < b.key ? -1 : 1)).slice(0, limit);
    }
    const versions: Version[] = [];
    for (const keys of this.#keys.below(prefix)) {
      for (const key of keys) {
        const version = this.#objects.get(key);
        if (version && selects(version)) versions.push(version);
        if (versions.length >= limit) return versions;
      }
    }
    return versions;
  }

  /** The present versions with this `spec.nodeName`, in no particular order. */
  onNode(nodeName: string): Iterable<Version> {
    return this.#byNode.get(nodeName);
  }

  /** The number of objects below a prefix. */
  count(prefix: string): number {
    return [...this.#keys.below(prefix)].reduce((sum, { length }) => sum + length, 0);
  }

  /** Tells the follower the present state, if there is one, and each change from now on. */
  follow(follower: Follower): void {
    this.#followers.push(follower);
    if (this.isReady) follower.onState(this.#objects.values());
  }

  /** Announces a write, so that its event needs no parsing. The writer must call `forget` when the draft was not written. */
  expect(draft: Draft): void {
    if (this.isReady) this.#drafts.set(draft.key, draft);
  }

  forget({ key }: Draft): void {
    this.#drafts.delete(key);
  }

  /** Tries to extend the window back to `revision`. Check `windowStart` for the result. */
  reachBack(revision: number): Promise<void> {
    return this.#recent.reachBack(revision);
  }

  /** Frees what the window has held for too long. */
  expire(): void {
    this.#recent.expire();
  }

  /** The caller has checked that `after` lies in the window. */
  watch(start: WatchStart): Watcher {
    const { prefix, after } = start;
    const selects: Selects = (version) => version.key.startsWith(prefix) && start.selects(version);
    const watcher = new Watcher({
      selects,
      after: Math.max(after ?? 0, this.revision),
      initial: after === undefined ? this.#present(start) : this.#since(after, selects),
      limits: this.#options.queue,
    });
    this.#watchers.add(watcher, start);
    return watcher;
  }

  onChanges(changes: readonly StoreChange[]): void {
    if (this.#pending) this.#pending.push(...changes);
    else for (const change of changes) this.#apply(change);
  }

  onLost(): void {
    this.#watchers.end();
    this.#drafts.clear();
    this.#pending = [];
    // Readers wait for this promise and see its failure; the next reader tries again.
    this.#loading = undefined;
    this.ready().catch((error: unknown) => {
      this.#options.logger.warn('failed to sync a watch cache', {
        resource: this.#options.resource.plural,
        error: errorMessageOf(error),
      });
    });
  }

  /** Ends all watchers; the cache is not used any more. */
  close(): void {
    this.#unsubscribe?.();
    this.#watchers.end();
  }

  #present({ prefix, selects, nodeName, markInitialEnd }: WatchStart): (WatchItem | Bookmark)[] {
    const items: (WatchItem | Bookmark)[] = this.list(prefix, selects, { nodeName }).map((version) => ({
      type: 'ADDED',
      version,
    }));
    if (markInitialEnd === true) items.push({ type: 'BOOKMARK', revision: this.revision, initialEventsEnd: true });
    return items;
  }

  #since(revision: number, selects: Selects): WatchItem[] {
    return this.#recent.after(revision).flatMap((event) => event.seenBy(selects) ?? []);
  }

  async #load(): Promise<void> {
    this.#pending ??= [];
    try {
      // Changes between a list and a later start of the watch would be seen by neither.
      await this.#options.storeWatch.standing;
      const { objects, revision } = await this.#read();
      this.#objects = objects;
      this.#keys = new SortedKeys();
      for (const key of objects.keys()) this.#keys.add(key);
      this.#byNode = new MultiMap();
      for (const version of objects.values()) this.#byNode.add(nodeNameField(version), version);
      this.#recent.restart(revision);
      this.#loadRevision = revision;
      const pending = this.#pending;
      this.#pending = undefined;
      for (const follower of this.#followers) follower.onState(objects.values());
      for (const change of pending) this.#apply(change);
    } finally {
      this.#loading = undefined;
    }
  }

  async #read(): Promise<{ objects: Map<string, Version>; revision: number }> {
    const { client, resource } = this.#options;
    const objects = new Map<string, Version>();
    const readPage = (key: string, revision: number) =>
      client.kv.range({ ...prefixRange(resource.storagePrefix), key, limit: loadPageLimit, revision });
    let page = await readPage(resource.storagePrefix, 0);
    const { revision } = page.header;
    for (;;) {
      const last = page.more ? page.kvs.at(-1) : undefined;
      const next = last && readPage(`${decodeStoreKey(last)}\0`, revision);
      if (next) {
        // Let the request leave, so that the store reads the next page while this one is decoded.
        markHandled(next);
        await nextTurn();
      }
      for (const kv of page.kvs) {
        const version = this.#presentVersion(kv);
        if (version) objects.set(version.key, objects.size < this.#unpackedMax ? version : this.#pack(version));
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
      // Another writer stored this value in another format. Skip it, so that the other objects stay visible.
      this.#options.logger.error('failed to decode a stored value', { key, revision, error: errorMessageOf(error) });
      return undefined;
    }
  }

  #packEvent(event: CacheEvent): CacheEvent {
    if (this.size <= this.#unpackedMax) return event;
    const { revision, previous, current } = event;
    return new CacheEvent(revision, previous && this.#packVersion(previous), current && this.#packVersion(current));
  }

  /** If it is the present version, the packed one takes its place. */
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
    const current = type === 'put' ? this.#presentVersion(kv, key) : undefined;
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
    this.#watchers.offer(event);
  }
}
