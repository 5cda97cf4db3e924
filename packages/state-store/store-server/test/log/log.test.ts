/** Tests that the durable log keeps its entries across restarts, crashes, compaction and snapshots. */
import { isDeepStrictEqual } from 'node:util';
import fc from 'fast-check';
import t from 'tap';
import type { HardState } from '@flotilla/raft';
import { comparableLogContent, buildEntries, flip, openLog, range, recordsEnd } from '../support/log-harness.ts';
import { createMemoryFiles } from '../support/memory-files.ts';

const firstSegment = '/data/log/0000000000000001.log';
const hardState = (term: number, vote = 0n): HardState => ({ term, vote, commit: 0 });

t.test('a reopened log has the appended entries and hard state, including a replaced suffix', async (t) => {
  const files = createMemoryFiles();
  const { log } = await openLog(files);
  await log.append({ hardState: hardState(1, 0xa1n), entries: buildEntries(1, 1, 4) });
  await log.append({ entries: [...buildEntries(1, 4, 6), ...buildEntries(2, 6, 8)] });
  await log.append({ hardState: hardState(3), entries: buildEntries(3, 7, 9) });
  await log.close();
  const again = await openLog(files);
  t.strictSame(again.recovered.hardState, hardState(3));
  t.strictSame(
    again.recovered.entries.map(({ index, term }) => [index, term]),
    [1, 2, 3, 4, 5]
      .map((index) => [index, 1])
      .concat([
        [6, 2],
        [7, 3],
        [8, 3],
      ]),
    'the suffix from 7 on was replaced',
  );
  t.strictSame(again.warnings, []);
  await again.log.close();
});

t.test('every completed log append survives a crash that loses all unsynced bytes', async (t) => {
  const files = createMemoryFiles();
  const { log } = await openLog(files, { segmentBytes: 400 });
  for (let index = 1; index < 40; index++) {
    await log.append({
      ...(index % 7 === 0 ? { hardState: hardState(index) } : {}),
      entries: buildEntries(index, index, index + 1),
    });
    const crashed = await openLog(createMemoryFiles(files.durableImage()));
    t.equal(crashed.recovered.entries.at(-1)?.index, index);
    t.equal(crashed.recovered.hardState.term, index - (index % 7));
    await crashed.log.close();
  }
  t.ok(log.segmentCount > 5);
  await log.close();
});

t.test('a log truncated at any byte of its last write opens with all previously synced entries', async (t) => {
  const files = createMemoryFiles();
  const { log } = await openLog(files, { segmentBytes: 2000 });
  await log.append({ hardState: hardState(1), entries: buildEntries(1, 1, 5) });
  // The witness file records the last synced log index. That index is updated only when the log is idle, so it is still
  // 0 here. Recovery must not depend on it.
  const synced = files.image();
  const before = recordsEnd(synced.get(firstSegment));
  await log.append({ hardState: hardState(1), entries: [...buildEntries(1, 5, 8), ...buildEntries(2, 8, 9)] });
  const whole = files.image().get(firstSegment) ?? new Uint8Array();
  const end = recordsEnd(whole);
  for (let size = before; size <= end; size++) {
    for (const zerosFollow of [false, true]) {
      const cut = whole.slice(0, zerosFollow ? whole.length : size).fill(0, size);
      const opened = await openLog(createMemoryFiles(new Map(synced).set(firstSegment, cut)));
      const last = opened.recovered.entries.at(-1)?.index ?? 0;
      if (last < 4 || last > 8) t.fail(`cut at ${size}: ends with ${last}`);
      if (size === end) t.equal(last, 8);
      await opened.log.append({ entries: buildEntries(9, last + 1, last + 3) });
      await opened.log.close();
    }
  }
  await log.close();
});

t.test('the Raft log preallocates zero-filled file space after a small write, but not after a large one', async (t) => {
  const files = createMemoryFiles();
  const { log } = await openLog(files);
  const lengths = async (padding: number): Promise<{ readonly file: number; readonly records: number }> => {
    const next = log.synced.index + 1;
    await log.append({ entries: buildEntries(1, next, next + 1, padding) });
    const bytes = files.image().get(firstSegment) ?? new Uint8Array();
    return { file: bytes.length, records: recordsEnd(bytes) };
  };
  await log.append({ hardState: hardState(1) });
  for (let i = 0; i < 10; i++) await lengths(100_000);
  const large = await lengths(100_000);
  t.equal(large.file, large.records);
  const small = await lengths(100);
  t.ok(small.file > small.records + 1000, 'a small one has them again');
  await log.close();
  const again = await openLog(files);
  t.equal(again.recovered.entries.length, 12);
  await again.log.close();
});

t.test(
  'after a torn write at any offset, the recovered commit index never covers an entry that the write was replacing',
  async (t) => {
    const suffix = { hardState: { term: 2, vote: 0n, commit: 8 }, entries: buildEntries(2, 5, 10) };
    const snapshot = { hardState: { term: 2, vote: 0n, commit: 20 }, installing: { index: 20, term: 2 } };
    for (const batch of [suffix, snapshot]) {
      const files = createMemoryFiles();
      const { log } = await openLog(files, { segmentBytes: 2000 });
      await log.append({ hardState: { term: 1, vote: 0n, commit: 4 }, entries: buildEntries(1, 1, 11) });
      await log.append({ hardState: { term: 2, vote: 0n, commit: 4 } });
      const before = files.image().get(firstSegment) ?? new Uint8Array();
      await log.append(batch);
      const after = files.image().get(firstSegment) ?? new Uint8Array();
      for (const end of range(recordsEnd(before), recordsEnd(after) + 1, 4)) {
        const torn = Buffer.concat([after.subarray(0, end), before.subarray(end)]);
        const { recovered, log: again } = await openLog(createMemoryFiles(files.image().set(firstSegment, torn)));
        const wrong = recovered.entries.find(
          ({ index, term }) => index > 4 && index <= recovered.hardState.commit && term === 1,
        );
        t.equal(wrong, undefined, `cut at ${end}`);
        await again.close();
      }
      await log.close();
    }
  },
);

t.test('recovery accepts a zero-filled segment tail silently, and truncates a torn tail with a warning', async (t) => {
  const files = createMemoryFiles();
  const { log } = await openLog(files);
  await log.append({ hardState: hardState(1), entries: buildEntries(1, 1, 5) });
  const image = files.image();
  const bytes = image.get(firstSegment) ?? new Uint8Array();
  t.ok(bytes.length > recordsEnd(bytes) + 1000, 'zeros are written ahead');
  const opened = await openLog(createMemoryFiles(image));
  t.strictSame(opened.warnings, []);
  await opened.log.close();
  for (const at of [recordsEnd(bytes), recordsEnd(bytes) + 500, bytes.length - 1]) {
    const flipped = flip(bytes, at * 8);
    const torn = createMemoryFiles(new Map(image).set(firstSegment, flipped));
    const cut = await openLog(torn);
    t.strictSame(cut.warnings, ['truncated the unsynced tail of the log']);
    t.equal(cut.recovered.entries.at(-1)?.index, 4);
    await cut.log.append({ entries: buildEntries(1, 5, 7) });
    await cut.log.close();
    const again = await openLog(torn);
    t.strictSame([again.warnings, again.recovered.entries.at(-1)?.index], [[], 6]);
    await again.log.close();
  }
  await log.close();
});

t.test('opening the log syncs the writes that a killed process left unsynced', async (t) => {
  let reached = (): void => undefined;
  const underWay = new Promise<void>((resolve) => {
    reached = resolve;
  });
  let hang = false;
  let waiting = 0;
  const files = createMemoryFiles(new Map(), {
    onChange: async () => {
      if (!hang) return;
      // Wait until two writes hang: the one to the log and the one to the witness file.
      if (++waiting === 2) reached();
      await new Promise(() => undefined);
    },
  });
  const { log } = await openLog(files);
  await log.append({ hardState: hardState(1), entries: buildEntries(1, 1, 3) });
  hang = true;
  void log.append({ hardState: hardState(2, 0xa2n), entries: buildEntries(2, 3, 5) });
  await underWay;
  hang = false;
  const again = await openLog(files);
  t.equal(again.recovered.entries.at(-1)?.index, 4);
  t.ok(isDeepStrictEqual(files.durableImage(), files.image()), 'all bytes are durable');
  const lost = await openLog(createMemoryFiles(files.durableImage()));
  t.strictSame(comparableLogContent(lost), comparableLogContent(again));
  await lost.log.close();
  await again.log.close();
});

t.test(
  'truncateFront removes whole segments, and the log reopens with the remaining entries and hard state',
  async (t) => {
    const files = createMemoryFiles();
    const { log } = await openLog(files, { segmentBytes: 200 });
    for (let i = 1; i < 30; i++)
      await log.append({ hardState: hardState(3, 0xa1n), entries: buildEntries(3, i, i + 1) });
    const before = log.segmentCount;
    await log.truncateFront(20);
    t.ok(log.segmentCount < before);
    await log.append({ entries: buildEntries(3, 30, 31) });
    await log.close();
    const again = await openLog(files);
    t.ok(again.recovered.base.index <= 20 && again.recovered.base.index > 10);
    t.equal(again.recovered.base.term, 3);
    t.equal(again.recovered.entries.at(-1)?.index, 30);
    t.strictSame(again.recovered.hardState, hardState(3, 0xa1n));
    await again.log.close();
  },
);

t.test(
  'the Raft log is recovered correctly after a crash during a snapshot install, both before and after the old entries are discarded',
  async (t) => {
    const files = createMemoryFiles();
    const { log } = await openLog(files);
    await log.append({ hardState: hardState(2), entries: buildEntries(2, 1, 5) });
    await log.append({ hardState: hardState(3), installing: { index: 90, term: 3 } });
    const announced = await openLog(createMemoryFiles(files.durableImage()));
    t.strictSame(announced.recovered.installing, { index: 90, term: 3 });
    t.equal(announced.recovered.entries.length, 4);
    await announced.log.close();
    await log.restart({ index: 90, term: 3 });
    t.strictSame(log.synced, { index: 90, term: 3 });
    await log.append({ entries: buildEntries(3, 91, 93) });
    const crashed = await openLog(createMemoryFiles(files.durableImage()));
    t.strictSame(comparableLogContent(crashed), {
      hardState: hardState(3),
      base: { index: 90, term: 3 },
      entries: ['91:3:91@3', '92:3:92@3'],
    });
    await crashed.log.close();
    await log.close();
  },
);

t.test(
  'the log matches a list model under random appends, compactions, snapshot restarts and torn writes',
  async (t) => {
    const operation = fc.oneof(
      fc.record({
        kind: fc.constant('append' as const),
        back: fc.integer({ min: 0, max: 3 }),
        count: fc.integer({ min: 0, max: 4 }),
        raise: fc.boolean(),
      }),
      fc.record({ kind: fc.constant('truncate' as const), back: fc.integer({ min: 0, max: 6 }) }),
      // A negative `ahead` models a snapshot that ends before the log does. The log's last entry was then never
      // committed.
      fc.record({ kind: fc.constant('restart' as const), ahead: fc.integer({ min: -3, max: 5 }) }),
      fc.record({
        kind: fc.constant('crash' as const),
        keep: fc.double({ min: 0, max: 1, noNaN: true }),
        zerosFollow: fc.boolean(),
      }),
    );
    await fc.assert(
      fc.asyncProperty(fc.array(operation, { maxLength: 40 }), async (operations) => {
        let files = createMemoryFiles();
        let { log } = await openLog(files, { segmentBytes: 300 });
        let model: { index: number; term: number }[] = [];
        let base = 0;
        let compacted = 0;
        // Write a hard state first, because a real member always persists a term before any entries of that term.
        let state = hardState(1);
        await log.append({ hardState: state, entries: [] });
        const last = (): number => model.at(-1)?.index ?? base;
        for (const op of operations) {
          if (op.kind === 'append') {
            if (op.raise) state = hardState(state.term + 1);
            const first = Math.max(compacted + 1, last() + 1 - op.back);
            const entries = buildEntries(state.term, first, first + op.count);
            if (entries.length > 0) model = model.filter(({ index }) => index < first).concat(entries);
            await log.append({ hardState: state, entries });
          } else if (op.kind === 'truncate') {
            compacted = Math.max(compacted, last() - op.back);
            await log.truncateFront(compacted);
          } else if (op.kind === 'restart') {
            base = Math.max(compacted + 1, last() + op.ahead);
            compacted = base;
            model = [];
            await log.restart({ index: base, term: state.term });
          } else {
            // Simulate a crash during a write: only a prefix of its bytes persists, followed by zeros or the end of the
            // file.
            const durable = files.durableImage();
            const name =
              [...durable.keys()]
                .filter((path) => path.endsWith('.log'))
                .sort()
                .at(-1) ?? '';
            const from = recordsEnd(durable.get(name));
            const pending = buildEntries(state.term, last() + 1, last() + 4);
            await log.append({ entries: pending });
            const written = files.image().get(name) ?? new Uint8Array();
            const to = recordsEnd(written);
            const kept = from + Math.floor((to - from) * op.keep);
            const torn = written.slice(0, op.zerosFollow ? written.length : kept).fill(0, kept);
            if (op.keep < 1) durable.set(name, torn);
            files = createMemoryFiles(op.keep < 1 ? durable : files.durableImage());
            const opened = await openLog(files, { segmentBytes: 300 });
            log = opened.log;
            const got = opened.recovered.entries
              .filter(({ index }) => index > compacted)
              .map(({ index, term }) => ({ index, term }));
            const want = model.filter(({ index }) => index > compacted).map(({ index, term }) => ({ index, term }));
            const full = want.concat(pending.map(({ index, term }) => ({ index, term })));
            if (op.keep === 1 || got.length > want.length) model = model.concat(pending);
            t.strictSame(got, got.length > want.length ? full : want);
            t.equal(opened.recovered.hardState.term, state.term);
          }
        }
        await log.close();
      }),
      { numRuns: 80 },
    );
  },
);
