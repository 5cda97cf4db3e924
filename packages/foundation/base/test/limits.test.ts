/** Tests the shared helpers that limit how much is read from another program, and how long it may stall. */
import { Readable } from 'node:stream';
import { withMemoryCap } from './support/boundaries.ts';
import t from 'tap';
import {
  ByteCollector,
  createLineSplitter,
  createManualClock,
  limitStalls,
  readBytes,
  readLogLines,
  readTail,
} from '@flotilla/base';
import { retainedBytes } from './support/retained-bytes.ts';

const streamOf = (...texts: readonly string[]): Readable => Readable.from(texts.map((text) => Buffer.from(text)));

t.test('readBytes returns the whole content of a stream that does not exceed the limit', async (t) => {
  for (const texts of [[], ['abcdef'], ['a', '', 'b', 'c', 'def'], ['abcde', 'f']]) {
    t.equal((await readBytes(streamOf(...texts), 6)).toString(), texts.join(''));
  }
});

t.test('readBytes fails with INPUT_TOO_LARGE and destroys a stream that exceeds the limit', async (t) => {
  const endless: Readable = new Readable({ read: () => void endless.push('data') });
  await t.rejects(readBytes(endless, 100_000), { code: 'INPUT_TOO_LARGE' });
  t.equal(endless.destroyed, true);
});

t.test('ByteCollector does not retain the large buffers that its small chunks were sliced from', async (t) => {
  const before = retainedBytes();
  const collector = new ByteCollector();
  for (let i = 0; i < 1000; i++) collector.add(Buffer.alloc(64 << 10).subarray(0, 1));
  t.ok(retainedBytes() - before < 8 << 20);
  t.equal(collector.take().length, 1000);
});

t.test('readTail returns the last bytes of a stream', async (t) => {
  t.equal(await readTail(streamOf('first ', 'and ', 'last'), 6), 'd last');
});

t.test('the line splitter joins lines across chunks and returns an overlong line in fragments', async (t) => {
  const cases: readonly (readonly [chunks: string[], lines: string[]])[] = [
    [
      ['a\nb', 'c\n\nd'],
      ['a', 'bc', '', 'd'],
    ],
    [['1234', '\n'], ['1234']],
    [
      ['123', '456', '78\n'],
      ['123456…', '78'],
    ],
  ];
  for (const [chunks, expected] of cases) {
    const splitter = createLineSplitter(4);
    const lines = [...chunks.flatMap((chunk) => splitter.add(chunk)), ...splitter.end()];
    t.strictSame(
      lines.map(({ text, isEnded }) => (isEnded ? text : `${text}…`)),
      expected,
    );
  }
});

t.test(
  'readLogLines yields fragments of a log that never contains a newline',
  withMemoryCap(async (t) => {
    const endless: Readable = new Readable({ read: () => void endless.push(Buffer.alloc(64 << 10, 'x')) });
    const lines = readLogLines(endless);
    t.match((await lines.next()).value, { isEnded: false });
    await lines.return();
    for (const [length, pieces] of [
      [1 << 20, 1],
      [(1 << 20) + 1, 2],
    ] as const) {
      const log = Readable.from([Buffer.alloc(length, 'x'), Buffer.from('\n')], {
        objectMode: false,
        highWaterMark: 0,
      });
      t.equal((await Readable.from(readLogLines(log)).toArray()).length, pieces, `a line of ${length} bytes`);
    }
  }),
);

t.test(
  'limitStalls tolerates a slow source but fails with INPUT_STALLED when one item exceeds the timeout',
  async (t) => {
    const clock = createManualClock();
    const waiting: ((result: IteratorResult<number>) => void)[] = [];
    const items = limitStalls<number>({ next: () => new Promise((resolve) => waiting.push(resolve)) }, clock, 1000);
    for (const value of [1, 2, 3]) {
      const next = items.next();
      await clock.advance(900);
      waiting.shift()?.({ value });
      t.equal((await next).value, value);
    }
    const stalled = t.rejects(items.next(), { code: 'INPUT_STALLED' });
    await clock.advance(1000);
    await stalled;
  },
);
