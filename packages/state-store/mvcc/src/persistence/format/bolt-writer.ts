/**
 * Writes a bbolt database file, in the layout that `bolt-file.ts` describes. Each B+tree is built from its leaves up,
 * so the file is written from start to end, and only the first key of each page stays in memory.
 */
import { assert } from '@flotilla/base';
import { bucketBytes, elementBytes, headerBytes, magic, pageFlags } from './bolt-file.ts';

const pageBytes = 4096;
const fileVersion = 2;
/** Pages 0 and 1 are the meta pages. */
const freelistPage = 2;
/** Marks a leaf element whose value is a bucket. */
const bucketFlag = 1;

interface Row {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

type Entries = AsyncIterable<Row> | Iterable<Row>;

/** The top-level buckets by name. Each function returns the same entries whenever it is called, in key order. */
export type BoltBuckets = Readonly<Record<string, () => Entries>>;

/** A page that has been written, and the lowest key below it. */
interface Child {
  readonly key: Uint8Array;
  readonly id: number;
}

/** Yields the bytes of a bbolt database that holds `buckets`. */
export async function* writeBolt(buckets: BoltBuckets): AsyncGenerator<Uint8Array, void> {
  // The trees are built twice, because the meta pages come first and state where the trees end.
  const trial = new TreeWriter();
  const pages = trial.database(buckets);
  let step = await pages.next();
  while (step.done !== true) step = await pages.next();
  for (const id of [0, 1]) yield metaPage(id, { root: step.value, pageCount: trial.pageCount });
  yield blankPage({ id: freelistPage, flags: pageFlags.freelist, count: 0, contentBytes: 0 });
  const root = yield* new TreeWriter().database(buckets);
  assert(root === step.value, 'the buckets changed while they were written');
}

/** Numbers and encodes pages. Its generators yield the pages of a tree, and return the ID of the tree's root. */
class TreeWriter {
  pageCount = freelistPage + 1;

  async *database(buckets: BoltBuckets): AsyncGenerator<Buffer, number> {
    const roots: Row[] = [];
    for (const [name, entries] of Object.entries(buckets).sort(([a], [b]) => (a < b ? -1 : 1))) {
      const value = Buffer.alloc(bucketBytes);
      value.writeBigUInt64LE(BigInt(yield* this.#tree(entries(), 0)));
      roots.push({ key: Buffer.from(name), value });
    }
    return yield* this.#tree(roots, bucketFlag);
  }

  async *#tree(entries: Entries, elementFlags: number): AsyncGenerator<Buffer, number> {
    let level: Child[] = [];
    for await (const leaf of splitIntoLeaves(entries)) {
      // The key is copied, because a view would keep the values around it in memory.
      level.push({ key: Uint8Array.from(leaf[0]?.key ?? []), id: this.pageCount });
      yield this.#count(leafPage(this.pageCount, leaf, elementFlags));
    }
    while (level.length > 1) {
      const branches = splitIntoBranches(level);
      level = [];
      for (const children of branches) {
        level.push({ key: (children[0] as Child).key, id: this.pageCount });
        yield this.#count(branchPage(this.pageCount, children));
      }
    }
    return (level[0] as Child).id;
  }

  #count(page: Buffer): Buffer {
    this.pageCount += page.length / pageBytes;
    return page;
  }
}

/** Groups entries by page. A large entry gets a page of its own, and an empty bucket has one empty page. */
async function* splitIntoLeaves(entries: Entries): AsyncGenerator<readonly Row[], void> {
  let leaf: Row[] = [];
  let bytes = headerBytes;
  for await (const entry of entries) {
    const previous = leaf.at(-1);
    assert(!previous || Buffer.compare(previous.key, entry.key) < 0, "a bucket's keys are out of order");
    if (previous && bytes + leafElementBytes(entry) > pageBytes) {
      yield leaf;
      leaf = [];
      bytes = headerBytes;
    }
    leaf.push(entry);
    bytes += leafElementBytes(entry);
  }
  yield leaf;
}

/** Groups pages by parent. Each parent gets two children or more, because bbolt panics when it rebalances an only child. */
function splitIntoBranches(level: readonly Child[]): readonly (readonly Child[])[] {
  const branches: (readonly Child[])[] = [];
  let start = 0;
  let bytes = headerBytes;
  for (const [at, child] of level.entries()) {
    if (bytes + branchElementBytes(child) > pageBytes && at - start >= 2 && level.length - at >= 2) {
      branches.push(level.slice(start, at));
      start = at;
      bytes = headerBytes;
    }
    bytes += branchElementBytes(child);
  }
  return [...branches, level.slice(start)];
}

function leafElementBytes({ key, value }: Row): number {
  return elementBytes + key.length + value.length;
}

function branchElementBytes({ key }: Child): number {
  return elementBytes + key.length;
}

function leafPage(id: number, entries: readonly Row[], elementFlags: number): Buffer {
  const contentBytes = entries.reduce((sum, entry) => sum + leafElementBytes(entry), 0);
  const page = blankPage({ id, flags: pageFlags.leaf, count: entries.length, contentBytes });
  let keyStart = headerBytes + entries.length * elementBytes;
  for (const [index, { key, value }] of entries.entries()) {
    const at = headerBytes + index * elementBytes;
    page.writeUInt32LE(elementFlags, at);
    page.writeUInt32LE(keyStart - at, at + 4);
    page.writeUInt32LE(key.length, at + 8);
    page.writeUInt32LE(value.length, at + 12);
    page.set(key, keyStart);
    page.set(value, keyStart + key.length);
    keyStart += key.length + value.length;
  }
  return page;
}

function branchPage(id: number, children: readonly Child[]): Buffer {
  const contentBytes = children.reduce((sum, child) => sum + branchElementBytes(child), 0);
  const page = blankPage({ id, flags: pageFlags.branch, count: children.length, contentBytes });
  let keyStart = headerBytes + children.length * elementBytes;
  for (const [index, child] of children.entries()) {
    const at = headerBytes + index * elementBytes;
    page.writeUInt32LE(keyStart - at, at);
    page.writeUInt32LE(child.key.length, at + 4);
    page.writeBigUInt64LE(BigInt(child.id), at + 8);
    page.set(child.key, keyStart);
    keyStart += child.key.length;
  }
  return page;
}

function metaPage(id: number, { root, pageCount }: Readonly<Record<'root' | 'pageCount', number>>): Buffer {
  const page = blankPage({ id, flags: pageFlags.meta, count: 0, contentBytes: 0 });
  let at = headerBytes;
  for (const field of [magic, fileVersion, pageBytes, 0]) at = page.writeUInt32LE(field, at);
  // The page's ID serves as its transaction ID, because bbolt writes transaction N to meta page N % 2.
  for (const field of [root, 0, freelistPage, pageCount, id]) at = page.writeBigUInt64LE(BigInt(field), at);
  page.writeBigUInt64LE(fnv1a64(page.subarray(headerBytes, at)), at);
  return page;
}

/** Allocates a page with as many overflow pages as its content needs, and writes its header. */
function blankPage(header: Readonly<Record<'id' | 'flags' | 'count' | 'contentBytes', number>>): Buffer {
  const span = Math.ceil((headerBytes + header.contentBytes) / pageBytes);
  const page = Buffer.alloc(span * pageBytes);
  page.writeBigUInt64LE(BigInt(header.id));
  page.writeUInt16LE(header.flags, 8);
  page.writeUInt16LE(header.count, 10);
  page.writeUInt32LE(span - 1, 12);
  return page;
}

function fnv1a64(bytes: Uint8Array): bigint {
  return bytes.reduce(
    (hash, byte) => BigInt.asUintN(64, (hash ^ BigInt(byte)) * 0x100_0000_01b3n),
    0xcbf2_9ce4_8422_2325n,
  );
}
