/**
 * Tests that a member refuses a data directory that is corrupt, incomplete or belongs to another member, unless the
 * directory never held any data.
 */
import { isDeepStrictEqual } from 'node:util';
import t from 'tap';
import type { HardState } from '@flotilla/raft';
import {
  comparableLogContent,
  buildEntries,
  flip,
  identity,
  openLog,
  range,
  recordsEnd,
} from '../support/log-harness.ts';
import { createMemoryFiles } from '../support/memory-files.ts';
import { openDataDirectory } from '@flotilla/store-server';
import { errorCodeOf, createManualClock, silentLogger, systemClock } from '@flotilla/base';

const firstSegment = '/data/log/0000000000000001.log';
const hardState = (term: number, vote = 0n): HardState => ({ term, vote, commit: 0 });

t.test(
  'recovery refuses a Raft log that has lost synced bytes at its end, with an error that names the file, the offset and a remedy',
  async (t) => {
    const files = createMemoryFiles();
    const { log } = await openLog(files, { segmentBytes: 2000 });
    await log.append({ hardState: hardState(1), entries: buildEntries(1, 1, 5) });
    await log.append({ entries: buildEntries(1, 5, 9) });
    await log.close();
    const image = files.image();
    const whole = image.get(firstSegment) ?? new Uint8Array();
    for (const size of [
      ...range(0, 90),
      ...range(4000, 4120),
      ...range(8190, 8210),
      ...range(12_280, recordsEnd(whole)),
    ]) {
      for (const zerosFollow of [false, true]) {
        const cut = whole.slice(0, zerosFollow ? whole.length : size).fill(0, size);
        // Skip the case in which zeroing the segment's tail changes no byte. That happens within the last record's
        // padding, which is already zeros.
        if (whole.every((byte, i) => byte === cut[i])) continue;
        const damaged = createMemoryFiles(new Map(image).set(firstSegment, cut));
        await t.rejects(openLog(damaged), {
          code: 'DATA_CORRUPT',
          message: /0001\.log, offset \d+: .*replace this member/,
        });
        t.ok(Buffer.from(cut).equals(damaged.image().get(firstSegment) ?? new Uint8Array()));
      }
    }
  },
);

t.test(
  'Raft log recovery detects lost writes by using only the last synced position that is stored in the log segment itself',
  async (t) => {
    const files = createMemoryFiles();
    const { log } = await openLog(files);
    const ends: number[] = [];
    for (let i = 1; i < 6; i++) {
      await log.append({ hardState: hardState(1), entries: buildEntries(1, i, i + 1) });
      ends.push(recordsEnd(files.image().get(firstSegment)));
    }
    const image = files.image();
    const bytes = image.get(firstSegment) ?? new Uint8Array();
    const open = async (content: Uint8Array): Promise<unknown> => {
      const opened = await openLog(createMemoryFiles(new Map(image).set(firstSegment, content)));
      return opened.log.close();
    };
    const rejection = { code: 'DATA_CORRUPT', message: /had been synced/ };
    for (const [i, end] of ends.entries()) {
      const lost = Uint8Array.from(bytes).fill(0, end);
      if (i < 3) await t.rejects(open(lost), rejection);
      else await open(lost);
      // The two marks at offsets 4096 and 8192 record how far the segment was synced, and one lags a batch behind the
      // other. If either is corrupted, the other must still reveal lost batches, though it may take one more lost
      // batch.
      if (i < 2) for (const mark of [4096, 8192]) await t.rejects(open(flip(lost, mark * 8)), rejection);
    }
    await log.close();
  },
);

t.test(
  'the Raft log records its synced position in a separate file after 100 ms without writes, and once per second under constant writes',
  async (t) => {
    const files = createMemoryFiles();
    const clock = createManualClock();
    const { log } = await openLog(files, { clock });
    let index = 0;
    const append = async (): Promise<void> => {
      index++;
      await log.append({ hardState: hardState(0), entries: buildEntries(0, index, index + 1) });
    };
    let before = '';
    /** Returns true if the witness file has changed since the previous call. */
    const isWritten = (): boolean => {
      const bytes = Buffer.from(files.image().get('/data/witness') ?? []).toString('hex');
      const changed = bytes !== before;
      before = bytes;
      return changed;
    };
    isWritten();
    const moments: number[] = [];
    for (let ms = 50; ms <= 2500; ms += 50) {
      await append();
      await clock.advance(50);
      if (isWritten()) moments.push(ms);
    }
    t.strictSame(moments, [1000, 2000], 'a log that is written every 50 ms');
    await clock.advance(1000);
    isWritten();
    await append();
    await clock.advance(99);
    t.notOk(isWritten());
    await clock.advance(1);
    t.ok(isWritten(), 'one that rests');
    await log.close();
  },
);

t.test(
  'recovery refuses a Raft log in which intact later writes follow a corrupt record, even if no synced position was recorded',
  async (t) => {
    const files = createMemoryFiles();
    const { log } = await openLog(files);
    for (let i = 1; i < 3; i++) await log.append({ hardState: hardState(0), entries: buildEntries(0, i, i + 1) });
    const end = recordsEnd(files.image().get(firstSegment));
    await log.append({ hardState: hardState(0), entries: buildEntries(0, 3, 4) });
    const image = files.image();
    const bytes = Uint8Array.from(image.get(firstSegment) ?? []).fill(0, 4096, 12_288);
    for (const bit of range(12_288 * 8, end * 8, 23)) {
      const damaged = createMemoryFiles(new Map(image).set(firstSegment, flip(bytes, bit)));
      await t.rejects(openLog(damaged), { code: 'DATA_CORRUPT', message: /synced records follow it/ });
    }
    await log.close();
  },
);

t.test(
  'a flipped bit in a synced log segment either makes recovery fail or has no effect on the recovered log',
  async (t) => {
    const files = createMemoryFiles();
    const { log } = await openLog(files, { segmentBytes: 300 });
    for (let i = 0; i < 8; i++)
      await log.append({ hardState: hardState(i + 1), entries: buildEntries(i + 1, i * 2 + 1, i * 2 + 3) });
    await log.close();
    const image = files.image();
    const names = [...image.keys()].filter((path) => path.endsWith('.log')).sort();
    t.ok(names.length > 2);
    const whole = comparableLogContent(await openLog(createMemoryFiles(image)));
    for (const path of names) {
      const bytes = image.get(path) ?? new Uint8Array();
      const end = recordsEnd(bytes);
      for (const bit of [...range(0, 80 * 8, 19), ...range(12_288 * 8, end * 8, 19)]) {
        const flipped = createMemoryFiles(new Map(image).set(path, flip(bytes, bit)));
        const error: unknown = await openLog(flipped).then(
          () => t.fail(`opened with bit ${bit} of ${path} flipped`),
          (thrown: unknown) => thrown,
        );
        t.match(error, { code: /^DATA_(CORRUPT|FOREIGN|FORMAT|MISSING)$/ });
      }
      // A flipped bit may be harmless in three places: the marks that record how far the segment is synced, the unused
      // space around them, and the zeros after the records.
      for (const bit of [
        ...range(4096 * 8, 4112 * 8, 5),
        ...range(8192 * 8, 8208 * 8, 5),
        ...range(640, 98_304, 7919),
        ...range(end * 8, bytes.length * 8, 97),
      ]) {
        const opened = await openLog(createMemoryFiles(new Map(image).set(path, flip(bytes, bit)))).catch(errorCodeOf);
        if (typeof opened === 'object') {
          t.strictSame(comparableLogContent(opened), whole, `bit ${bit} of ${path}`);
          await opened.log.close();
        } else t.equal(opened, 'DATA_CORRUPT');
      }
    }
  },
);

t.test(
  'recovery refuses a Raft log segment in which both copies of the last synced position are corrupt',
  async (t) => {
    const files = createMemoryFiles();
    const { log } = await openLog(files);
    for (let i = 1; i < 4; i++) await log.append({ hardState: hardState(1), entries: buildEntries(1, i, i + 1) });
    await log.close();
    const image = files.image();
    const bytes = image.get(firstSegment) ?? new Uint8Array();
    const damaged = new Map(image).set(firstSegment, flip(flip(bytes, 4096 * 8), 8192 * 8));
    await t.rejects(openLog(createMemoryFiles(damaged)), {
      code: 'DATA_CORRUPT',
      message: /offset 4096: both sync marks/,
    });
  },
);

t.test(
  'a member recovers its Raft term and vote correctly if a bit is flipped in either of the two copies on disk',
  async (t) => {
    const files = createMemoryFiles();
    const { log } = await openLog(files, { segmentBytes: 2000 });
    await log.append({ hardState: hardState(4, 0xa2n), entries: buildEntries(4, 1, 3) });
    await log.append({ hardState: hardState(5, 0xa3n) });
    await log.close();
    const image = files.image();
    const bytes = image.get('/data/witness') ?? new Uint8Array();
    // The witness file stores its state in two slots of 96 bytes each, at offsets 0 and 4096.
    const bits = [0, 4096].flatMap((slot) => Array.from({ length: 96 * 2 }, (_, i) => slot * 8 + i * 4 + (i % 4)));
    const harmful: number[] = [];
    for (const bit of bits) {
      const flipped = Uint8Array.from(bytes);
      flipped[bit >> 3] = (flipped[bit >> 3] ?? 0) ^ (1 << (bit & 7));
      const opened = await openLog(createMemoryFiles(new Map(image).set('/data/witness', flipped)));
      if (opened.recovered.hardState.term !== 5 || opened.recovered.hardState.vote !== 0xa3n) harmful.push(bit);
      await opened.log.close();
    }
    t.strictSame(harmful, []);
  },
);

t.test("recovery refuses a data directory that lacks a Raft log segment or the member's identity file", async (t) => {
  const files = createMemoryFiles();
  const { log } = await openLog(files, { segmentBytes: 200 });
  for (let i = 1; i < 12; i++) await log.append({ hardState: hardState(i), entries: buildEntries(i, i, i + 1) });
  await log.close();
  const image = files.image();
  const paths = [...image.keys()];
  t.ok(paths.length > 4);
  for (const path of paths) {
    // Skip the first segment, because its loss looks like a log compaction. Only a comparison with the applied state
    // would reveal it.
    if (path === firstSegment) continue;
    const without = new Map(image);
    without.delete(path);
    await t.rejects(openLog(createMemoryFiles(without)), { code: 'DATA_MISSING', message: /is missing/ }, path);
  }
  const onlyWitness = new Map([['/data/witness', image.get('/data/witness') ?? new Uint8Array()]]);
  await t.rejects(openLog(createMemoryFiles(onlyWitness)), { code: 'DATA_MISSING' });
});

t.test('a data directory whose initialization was interrupted is recreated on the next start', async (t) => {
  const files = createMemoryFiles();
  await t.rejects(
    openDataDirectory({
      files,
      directory: '/data',
      identity,
      clock: systemClock,
      logger: silentLogger,
      openState: () => Promise.reject(new Error('killed here')),
      onFailure: () => undefined,
    }),
    /killed here/,
  );
  const { log, warnings } = await openLog(createMemoryFiles(files.durableImage()));
  t.strictSame(warnings, ['the data directory was incompletely initialized; recreating it']);
  await log.close();
  const torn = await openLog(createMemoryFiles(new Map([['/data/witness', new Uint8Array(50)]])));
  await torn.log.close();
});

t.test(
  'openDataDirectory reads the Raft log while the state database loads, and does not repair the log if the database is rejected',
  async (t) => {
    const written = createMemoryFiles();
    const { log } = await openLog(written);
    await log.append({ hardState: hardState(3, 0xa1n), entries: buildEntries(3, 1, 4) });
    await log.close();
    const image = written.image();
    const segment = image.get(firstSegment) ?? new Uint8Array();
    const torn = Uint8Array.from(segment);
    torn[recordsEnd(segment)] = 1;
    const files = createMemoryFiles(new Map([...image, [firstSegment, torn]]));
    const reads: string[] = [];
    const watched = { ...files, read: (path: string) => (reads.push(path), files.read(path)) };
    const opening = openDataDirectory({
      files: watched,
      directory: '/data',
      identity,
      clock: systemClock,
      logger: silentLogger,
      async openState({ onLocked }) {
        t.notOk(reads.includes(firstSegment), 'not before no other process can write to it');
        onLocked();
        while (!reads.includes(firstSegment)) await new Promise(setImmediate);
        throw new Error('refused');
      },
      onFailure: () => undefined,
    });
    await t.rejects(opening, { message: 'refused' });
    t.ok(isDeepStrictEqual(files.image().get(firstSegment), torn), 'the segment is unchanged');
    const { recovered, warnings, log: again } = await openLog(files);
    t.equal(recovered.entries.length, 3);
    t.strictSame(warnings, ['truncated the unsynced tail of the log']);
    await again.close();
  },
);

t.test(
  'openDataDirectory rejects the directory of another member or cluster, and the error suggests a remedy',
  async (t) => {
    const files = createMemoryFiles();
    const { log } = await openLog(files);
    await log.close();
    const open = (other: typeof identity): Promise<unknown> =>
      openDataDirectory({
        files,
        directory: '/data',
        identity: other,
        clock: systemClock,
        logger: silentLogger,
        openState: () => Promise.resolve(undefined),
        onFailure: () => undefined,
      });
    await t.rejects(open({ ...identity, clusterId: 0xc2n }), {
      code: 'DATA_FOREIGN',
      message: /cluster c1.*--data-dir/,
    });
    await t.rejects(open({ ...identity, memberId: 0xa2n }), { code: 'DATA_FOREIGN', message: /member a1.*--data-dir/ });
  },
);
