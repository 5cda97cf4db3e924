/**
 * Tears every write of a scripted log history in many ways: any subset of its bytes may have reached the disk, with or
 * without the new file size. Recovery must find everything whose write had completed before.
 */
import t from 'tap';
import { seededRandomness } from '@flotilla/base';
import { buildEntries, openLog } from '../support/log-harness.ts';
import { type Change, type Image, createMemoryFiles } from '../support/memory-files.ts';

interface Crash {
  readonly image: Image;
  /** Two acceptable states of the log: after the completed writes, and after the torn write too. */
  readonly expected: readonly Expected[];
}

interface Expected {
  readonly term: number;
  readonly last: number;
  readonly lastTerm: number;
}

const sectorBytes = 64;

/** Returns the content of a file after a torn write, in which each sector randomly has its old or its new content. */
function torn({ before, after }: Change, random: () => number): Uint8Array {
  const grown = random() < 0.7;
  const content = new Uint8Array(grown ? Math.max(before.length, after.length) : before.length);
  content.set(before.subarray(0, content.length));
  const keep = random();
  for (let at = 0; at < Math.min(after.length, content.length); at += sectorBytes) {
    if (random() < keep) content.set(after.subarray(at, Math.min(at + sectorBytes, content.length)), at);
  }
  return content;
}

async function crashesOf(seed: number): Promise<readonly Crash[]> {
  const random = seededRandomness(seed);
  const crashes: Crash[] = [];
  let done: Expected = { term: 0, last: 0, lastTerm: 0 };
  let next = done;
  let open = false;
  const files = createMemoryFiles(new Map(), {
    onChange(change) {
      if (!open) return;
      for (let i = 0; i < 3; i++) {
        const image = files.durableImage();
        // A new file may survive the crash even though its directory was not synced yet.
        if (image.has(change.path) || random.next() < 0.5)
          image.set(
            change.path,
            torn(change, () => random.next()),
          );
        crashes.push({ image, expected: [done, next] });
      }
    },
  });
  const { log } = await openLog(files, { segmentBytes: 700 });
  open = true;
  for (let term = 1; term < 25; term++) {
    const first = term % 5 === 0 ? Math.max(1, done.last - 1) : done.last + 1;
    const count = 1 + Math.floor(random.next() * 6);
    next = { term, last: first + count - 1, lastTerm: term };
    await log.append({
      hardState: { term, vote: 0n, commit: 0 },
      entries: buildEntries(term, first, first + count, Math.floor(random.next() * 90)),
    });
    done = next;
    if (term % 8 === 0) await log.truncateFront(done.last - 2);
    if (term % 11 !== 0) continue;
    // The snapshot in term 11 is ahead of the log. The other snapshot that this script installs ends before the last
    // synced entries, which were never committed.
    const at = { index: term === 11 ? done.last + 3 : done.last - 4, term };
    next = { term, last: at.index, lastTerm: term };
    await log.append({ hardState: { term, vote: 0n, commit: 0 }, installing: at });
    await log.restart(at);
    done = next;
  }
  open = false;
  await log.close();
  return crashes;
}

t.test(
  'whichever sectors of a torn write reach the disk, log recovery finds all writes that completed before it',
  async (t) => {
    let checked = 0;
    for (let seed = 1; seed <= 8; seed++) {
      for (const { image, expected } of await crashesOf(seed)) {
        const [done, next] = expected;
        if (!done || !next) throw new Error('two states');
        const { recovered, log } = await openLog(createMemoryFiles(image), { segmentBytes: 700 });
        const last = recovered.entries.at(-1) ?? recovered.base;
        const { term } = recovered.hardState;
        // A torn batch may be recovered completely, partly or not at all. If the batch was replacing the log's last
        // entries, it may have removed the old entries without adding the new ones.
        const rewrites = last.term === next.term && last.index <= next.last;
        const isDone = last.index === done.last && last.term === done.lastTerm;
        const removed = last.index < done.last && term === next.term;
        if (term < done.term || term > next.term || !(isDone || rewrites || removed)) {
          t.fail(`seed ${seed}: term ${term}, ends with ${last.index}@${last.term}`, { done, next });
        }
        await log.append({
          hardState: { term: 99, vote: 0n, commit: 0 },
          entries: buildEntries(99, last.index + 1, last.index + 3),
        });
        await log.close();
        checked++;
      }
    }
    t.ok(checked > 800, `${checked} crashes`);
  },
);

t.test(
  'the Raft log stays recoverable if power is lost while recovery cleans up an interrupted snapshot install',
  async (t) => {
    let killed = false;
    const files = createMemoryFiles(new Map(), {
      // Simulate a kill during the first write of `log.restart`, which begins a new log after a snapshot: the bytes
      // reach the page cache but are never synced.
      onChange: () => (killed ? new Promise<void>(() => undefined) : undefined),
    });
    const { log } = await openLog(files);
    await log.append({ hardState: { term: 1, vote: 0n, commit: 0 }, entries: buildEntries(1, 1, 5) });
    killed = true;
    const before = files.image().size;
    void log.restart({ index: 9, term: 1 });
    while (files.image().size === before || [...files.image().values()].some(({ length }) => length === 0)) {
      await new Promise((resolve) => setImmediate(resolve));
    }
    killed = false;

    const images: Image[] = [];
    await openLog({
      ...files,
      async syncDirectory(path) {
        await files.syncDirectory(path);
        images.push(files.durableImage());
      },
    });
    t.ok(images.length > 0);
    for (const image of images) await t.resolves(openLog(createMemoryFiles(image)));
  },
);
