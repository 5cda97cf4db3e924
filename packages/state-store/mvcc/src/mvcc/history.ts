/**
 * The MVCC history: all changes that have not been compacted, in revision order, stored in pages. The newest page is
 * open and receives appends. A closed page changes only when compaction removes dead records from it. A page that is
 * stored in the archive (LevelDB) may be evicted from memory, and is read back synchronously on demand. Without an
 * archive, all pages stay in memory.
 *
 * Invariants:
 * - Pages are ordered by their first revision and do not overlap.
 * - A page's name is the first revision that it ever held, even after that record is removed.
 * - A page stays in memory until the archive has its current content.
 * - A tombstone stays as long as any page holds an older version of its key, even a dead one, because pages do not
 *   record which versions are dead.
 */
import { AssertionFailure, assert } from '@flotilla/base';
import { type KeyVersion, encodeInto, encodedLength } from './key-value.ts';
import { RecordCursor, compareRevisions, lengthUpTo, recordHeaderBytes, writeRecordHeader } from './page.ts';
import type { Revision } from './superseded.ts';

export const pageRecordsMax = 64;
export const pageBytesMax = 16 * 1024;
const defaultCacheBytes = 32 * 1024 * 1024;
/**
 * The initial size of the page cache, in bytes. The cache grows with each page that is read back from disk. It starts
 * small, because an API server rarely reads old revisions.
 */
const initialCacheBytes = 4 * 1024 * 1024;
/**
 * Deleting a history page counts as this many dirty bytes toward the threshold that triggers a database write.
 * Otherwise one write could collect thousands of deletions and block the event loop.
 */
const deletionBytes = 4 * 1024;

/** The on-disk storage from which evicted history pages are read back. */
export interface PageArchive {
  /**
   * Returns the records of the page with the given name.
   * @throws OperatingError if the stored page is damaged
   */
  read(name: Revision): Uint8Array;
}

/** A page to write to the archive, or to delete from it if `records` is undefined. */
export interface PageChange {
  readonly name: Revision;
  readonly records: Uint8Array | undefined;
}

/** A summary of an archived page, which `History.adopt` needs in order to register the page. */
export interface PageContent {
  readonly lastMain: number;
  readonly recordCount: number;
  /** The total size of the page's records, in bytes. */
  readonly length: number;
}

/** The location of an encoded version within a page's buffer. */
export interface VersionPlace {
  readonly bytes: Uint8Array;
  readonly start: number;
  readonly end: number;
}

/**
 * A page with enough dead records to be worth rewriting. `takesTombstones` is true if its dead tombstones may be
 * removed too.
 */
export interface SparsePage {
  readonly name: Revision;
  readonly takesTombstones: boolean;
}

/** A page of consecutive changes. Only `History` may modify a page. */
export interface Page {
  readonly name: Revision;
  readonly lastMain: number;
  readonly recordCount: number;
}

class PageState implements Page {
  readonly name: Revision;
  lastMain: number;
  recordCount = 0;
  /**
   * The number of records that compaction has made unreachable. `keptTombstones` counts the tombstones among them that
   * must stay because older pages may still hold versions of the deleted keys.
   */
  deadCount = 0;
  keptTombstones = 0;
  /** The page's records, or undefined if the page has been evicted and exists only in the archive. */
  buffer: Uint8Array | undefined;
  length = 0;
  isOpen: boolean;
  /**
   * A counter that is incremented on every change to the page. It shows whether the page changed again while it was
   * being written.
   */
  changeCount = 0;
  /** The value of `changeCount` that the last completed write to the archive covered. */
  writtenCount = 0;
  isInArchive = false;

  constructor(name: Revision, isOpen: boolean) {
    this.name = name;
    this.lastMain = name.main;
    this.isOpen = isOpen;
  }
}

export class History {
  #pages: PageState[] = [];
  readonly #archive: PageArchive | undefined;
  readonly #cacheMaxBytes: number;
  #cacheBytes: number;
  /** The pages in memory that are also in the archive and can be evicted, least recently used first. */
  readonly #cached = new Set<PageState>();
  #cachedBytes = 0;
  /** The pages with changes that have not been written to the archive, in the order in which they first changed. */
  readonly #dirty = new Set<PageState>();
  #deleted: Revision[] = [];
  /** The indexes of the pages that `clean` has emptied, in ascending order. */
  #emptied: number[] = [];
  #dirtyBytes = 0;

  /** @param options.cacheMaxBytes the size limit of the page cache. It is capped at `defaultCacheBytes`. */
  constructor(options: { readonly archive: PageArchive | undefined; readonly cacheMaxBytes: number }) {
    this.#archive = options.archive;
    this.#cacheMaxBytes = Math.min(options.cacheMaxBytes, defaultCacheBytes);
    this.#cacheBytes = Math.min(initialCacheBytes, this.#cacheMaxBytes);
  }

  get pageCount(): number {
    return this.#pages.length;
  }

  /**
   * The number of bytes appended or rewritten since the last `takeChanges`, plus `deletionBytes` for each deleted page.
   */
  get dirtyBytes(): number {
    return this.#dirtyBytes;
  }

  page(index: number): Page | undefined {
    return this.#pages[index];
  }

  /**
   * Appends a change to the history. Returns the location of the encoded version in its page, which is valid until the
   * next change.
   */
  append({ main, sub }: Revision, version: KeyVersion): VersionPlace {
    const versionLength = encodedLength(version);
    const recordBytes = recordHeaderBytes + versionLength;
    const page = this.#openPage({ main, sub }, recordBytes);
    const bytes = page.buffer as Uint8Array;
    const start = writeRecordHeader(bytes, page.length, {
      main,
      sub,
      isTombstone: version.version === 0,
      versionLength,
    });
    const end = encodeInto(bytes, start, version);
    page.length = end;
    page.recordCount++;
    page.lastMain = main;
    this.#touch(page);
    this.#dirtyBytes += recordBytes;
    if (page.recordCount === pageRecordsMax) close(page);
    return { bytes, start, end };
  }

  /** Returns the index of the first page that may contain a change with a main revision of `main` or higher. */
  pageIndexFrom(main: number): number {
    let low = 0;
    let high = this.#pages.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((this.#pages[middle] as PageState).lastMain < main) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /**
   * Returns the records of the page at `index`, reading the page from the archive if needed. The bytes of the returned
   * view never change.
   */
  records(index: number): Uint8Array {
    const page = this.#pages[index];
    assert(page !== undefined, 'a page beyond the history is read');
    return this.#resident(page);
  }

  /** Returns the encoded version that was written at the given revision, which must exist in the history. */
  version(revision: Revision): Uint8Array {
    const index = this.#indexOf(revision);
    const cursor = new RecordCursor(this.records(index));
    while (cursor.next()) {
      if (cursor.main === revision.main && cursor.sub === revision.sub) return cursor.version();
    }
    throw new AssertionFailure(`revision ${revision.main}.${revision.sub} is not in its page`);
  }

  /** Adds a page that the archive already holds. Pages must be added in order. */
  adopt(name: Revision, { lastMain, recordCount, length }: PageContent): void {
    const page = new PageState(name, false);
    page.recordCount = recordCount;
    page.lastMain = lastMain;
    page.length = length;
    page.isInArchive = true;
    this.#pages.push(page);
  }

  /** Marks a record as unreachable. */
  markDead(revision: Revision): void {
    const page = this.#pages[this.#indexOf(revision)] as PageState;
    page.deadCount++;
  }

  /** Returns true if there is a page at `index`, and all its records are marked as unreachable. */
  isPageDead(index: number): boolean {
    const page = this.#pages[index];
    return page !== undefined && page.deadCount === page.recordCount;
  }

  /**
   * Removes the dead records from a closed page. Pages must be cleaned in the order that `sparsePages` returns. Call
   * `dropEmptied` before reading pages again.
   */
  clean({ name, takesTombstones }: SparsePage, isAlive: (record: RecordCursor) => boolean): void {
    const index = this.#indexOf(name);
    const page = this.#pages[index] as PageState;
    // Even a page that counts as wholly dead is read, so that a wrong count can't lose data.
    const records = this.#resident(page);
    const kept: Uint8Array[] = [];
    let keptTombstones = 0;
    const cursor = new RecordCursor(records);
    while (cursor.next()) {
      const lives = isAlive(cursor);
      if (!lives && (takesTombstones || !cursor.isTombstone)) continue;
      if (!lives) keptTombstones++;
      kept.push(records.subarray(cursor.start, cursor.end));
    }
    this.#forget(page);
    page.recordCount = kept.length;
    page.deadCount = keptTombstones;
    page.keptTombstones = keptTombstones;
    if (kept.length === 0) return this.#remove(page, index);
    page.buffer = Buffer.concat(kept);
    page.length = page.buffer.length;
    this.#dirtyBytes += page.length;
    this.#touch(page);
  }

  /**
   * Removes the pages that `clean` has emptied from the page list. This is done in one pass, because each single
   * removal would shift all later pages.
   */
  dropEmptied(): void {
    const [first, last] = [this.#emptied[0], this.#emptied.at(-1)];
    if (first === undefined || last === undefined) return;
    let end = first;
    for (const page of this.#pages.slice(first, last)) if (page.recordCount > 0) this.#pages[end++] = page;
    this.#pages.splice(end, last + 1 - end);
    this.#emptied = [];
  }

  /**
   * Returns the closed pages in which at least half of the records are dead, oldest first. Only pages up to the
   * revision `upToMain` are considered. A page's dead tombstones may be removed only if no older page will still
   * contain dead versions. In the example below, brackets are pages and † is a tombstone. Only a third of the first
   * page is dead, so it is not rewritten:
   *
   *     [a=1 b=1 c=1]  [d=1 a† d=2 d†]   compacted: a=1 is one of three, and stays; a† must stay with it
   */
  sparsePages(upToMain: number): readonly SparsePage[] {
    const found: SparsePage[] = [];
    let takesTombstones = true;
    for (const { name, isOpen, lastMain, recordCount, deadCount, keptTombstones } of this.#pages) {
      if (isOpen || lastMain > upToMain) break;
      const hasDeadVersions = deadCount > keptTombstones;
      const isSparse = deadCount * 2 >= recordCount && (hasDeadVersions || (takesTombstones && deadCount > 0));
      if (isSparse) found.push({ name, takesTombstones });
      else if (hasDeadVersions) takesTombstones = false;
    }
    return found;
  }

  /**
   * Returns the changes to the history's pages, up to revision `upToMain`, that are not in the database yet. The caller
   * must call `settle` once it has written them all. Pages that receive no more appends may then be evicted from
   * memory.
   */
  takeChanges(upToMain: number): { readonly changes: readonly PageChange[]; settle(): void } {
    const changes: PageChange[] = this.#deleted.map((name) => ({ name, records: undefined }));
    this.#deleted = [];
    this.#dirtyBytes = 0;
    const taken: { page: PageState; changeCount: number }[] = [];
    for (const page of this.#dirty) {
      if (page.name.main > upToMain) continue;
      const all = (page.buffer as Uint8Array).subarray(0, page.length);
      const isWhole = page.lastMain <= upToMain;
      const records = isWhole ? all : all.subarray(0, lengthUpTo(all, upToMain));
      if (records.length === 0) continue;
      changes.push({ name: page.name, records });
      page.isInArchive = true;
      if (isWhole) taken.push({ page, changeCount: page.changeCount });
    }
    for (const { page } of taken) this.#dirty.delete(page);
    return {
      changes,
      settle: () => {
        for (const { page, changeCount } of taken) {
          page.writtenCount = changeCount;
          if (page.changeCount === changeCount) this.#cache(page);
        }
      },
    };
  }

  /**
   * Returns the page to which the next record is appended, starting a new page if needed. A record that is larger than
   * a page gets a page to itself.
   */
  #openPage(name: Revision, recordBytes: number): PageState {
    const last = this.#pages.at(-1);
    if (last?.isOpen === true) {
      if (last.length + recordBytes <= (last.buffer as Uint8Array).length) return last;
      close(last);
      // A closed page normally joins the cache of evictable pages when it is written to disk. In an idle store, this
      // page may have been fully written while it was still open. No further write will follow, so it joins the cache
      // now.
      if (last.writtenCount === last.changeCount) this.#cache(last);
    }
    const page = new PageState(name, true);
    page.buffer = Buffer.allocUnsafeSlow(Math.max(pageBytesMax, recordBytes));
    this.#pages.push(page);
    return page;
  }

  /** Returns the index of the first page whose name comes after `revision`. */
  pageIndexAfter(revision: Revision): number {
    let low = 0;
    let high = this.#pages.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (compareRevisions((this.#pages[middle] as PageState).name, revision) <= 0) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  #indexOf(revision: Revision): number {
    const after = this.pageIndexAfter(revision);
    assert(after > 0, 'a revision before all pages is looked for');
    return after - 1;
  }

  #touch(page: PageState): void {
    page.changeCount++;
    if (this.#archive) this.#dirty.add(page);
  }

  #remove(page: PageState, index: number): void {
    this.#emptied.push(index);
    if (page.isInArchive) {
      this.#deleted.push(page.name);
      this.#dirtyBytes += deletionBytes;
    }
    this.#dirty.delete(page);
  }

  #resident(page: PageState): Uint8Array {
    if (!page.buffer) {
      assert(this.#archive !== undefined, 'a page is neither in memory nor archived');
      page.buffer = this.#archive.read(page.name);
      this.#cacheBytes = Math.min(this.#cacheBytes + page.length, this.#cacheMaxBytes);
      this.#cache(page);
    } else if (this.#cached.delete(page)) {
      this.#cached.add(page);
    }
    return page.buffer.subarray(0, page.length);
  }

  #cache(page: PageState): void {
    if (page.isOpen || this.#cached.has(page) || this.#dirty.has(page) || !page.buffer) return;
    this.#cached.add(page);
    this.#cachedBytes += page.length;
    for (const oldest of this.#cached) {
      if (this.#cachedBytes <= this.#cacheBytes || oldest === page) break;
      this.#forget(oldest);
      oldest.buffer = undefined;
    }
  }

  #forget(page: PageState): void {
    if (this.#cached.delete(page)) this.#cachedBytes -= page.length;
  }
}

/** Closes a page. If less than half of its buffer is used, the buffer is shrunk to free memory. */
function close(page: PageState): void {
  page.isOpen = false;
  const buffer = page.buffer as Uint8Array;
  if (page.length * 2 < buffer.length) page.buffer = Uint8Array.prototype.slice.call(buffer, 0, page.length);
}
