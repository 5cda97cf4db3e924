/** The bytes are written by hand from section 2 of the SPDY/3.1 draft. */
import { constants, deflateSync } from 'node:zlib';
import t from 'tap';
import { headerDictionary } from '../../dist/spdy/dictionary.js';
import { controlFrame, dataFrame, decodeHeaders, encodeHeaders, readFrames } from '../../dist/spdy/frames.js';
import { createHeaderCodec } from '../../dist/spdy/header-codec.js';

const hex = (text: string): Buffer => Buffer.from(text.replaceAll(' ', ''), 'hex');
const none = Buffer.alloc(0);

const frames = [
  ['data', '00000005 00000002 6869', { streamId: 5, isLast: false, bytes: hex('6869') }],
  ['the end of a stream', '7fffffff 01000000', { streamId: 0x7fff_ffff, isLast: true, bytes: none }],
  ['a ping', '80030006 00000004 00000007', { type: 6, isLast: false, payload: hex('00000007') }],
  ['a control frame with FIN', '80030001 01000001 ff', { type: 1, isLast: true, payload: hex('ff') }],
] as const;

t.test('frames are written and read as the protocol says', async (t) => {
  for (const [title, bytes, frame] of frames) {
    t.strictSame('type' in frame ? controlFrame(frame) : dataFrame(frame), hex(bytes), title);
    t.strictSame(readFrames(hex(bytes)), { frames: [frame], rest: none }, title);
  }
  const together = hex(frames.map(([, bytes]) => bytes).join(''));
  t.strictSame(readFrames(together), { frames: frames.map(([, , frame]) => frame), rest: none });
  t.match(readFrames(hex('00000001 02000000')).frames, [{ isLast: false }], 'only the lowest flag is FIN');
  t.match(readFrames(hex('80000000 00000000')).frames, [{ type: 0 }], 'the highest bit alone makes a control frame');
});

t.test('an incomplete header or control frame waits for the rest', async (t) => {
  for (const part of ['', '00000005 000000', '80030006 00000004', '80030006 00000004 000000']) {
    const expected = { frames: [{ streamId: 1, isLast: false, bytes: hex('aa') }], rest: hex(part) };
    t.strictSame(readFrames(hex(`00000001 00000001 aa ${part}`)), expected, part);
  }
});

t.test('an incomplete data frame is passed on at once, and its FIN comes with the last part', async (t) => {
  t.strictSame(readFrames(hex('00000005 01ffffff 6869')), {
    frames: [{ streamId: 5, isLast: false, bytes: hex('6869') }],
    rest: hex('00000005 01fffffd'),
  });
});

t.test('a control frame may have 16 KiB', async (t) => {
  t.strictSame(readFrames(hex('80030001 00004000')).frames, []);
  t.throws(() => readFrames(hex('80030001 00004001')), new RangeError('a control frame is too long'));
});

t.test('a header block is a count, and names and values with their lengths in bytes', async (t) => {
  const block = hex('00000002 00000001 61 00000002 c3a4 00000001 62 00000000');
  const fields = new Map([
    ['a', 'ä'],
    ['b', ''],
  ]);
  t.strictSame(encodeHeaders(fields), block);
  t.strictSame(decodeHeaders(block), fields);
  t.strictSame(decodeHeaders(hex('00000000')), new Map());
  t.strictSame(decodeHeaders(hex('00000001 00000001 41 00000001 42')), new Map([['a', 'B']]), 'names are lower case');
  t.throws(() => decodeHeaders(hex('00000001 00000001 41 00000002 42')), new RangeError('a header block is truncated'));
  t.throws(() => decodeHeaders(hex('00000001')), RangeError);
});

t.test("headers are compressed with SPDY/3's dictionary, which zlib names by its checksum", async (t) => {
  const codec = createHeaderCodec();
  t.teardown(() => codec.close());
  t.equal((await codec.encode(new Map())).subarray(2, 6).toString('hex'), 'e3c6a7c2');
});

t.test('each header block builds on the earlier ones', async (t) => {
  const [sender, receiver] = [createHeaderCodec(), createHeaderCodec()];
  const warnings: Error[] = [];
  process.on('warning', (warning) => warnings.push(warning));
  const fields = new Map([['streamtype', 'a value that is long enough to be worth a reference']]);
  const sizes: number[] = [];
  for (let count = 0; count < 12; count++) {
    const block = await sender.encode(fields);
    sizes.push(block.length);
    t.strictSame(await receiver.decode(block), fields);
  }
  t.ok(Math.max(...sizes.slice(1)) < 20);
  t.strictSame(warnings, [], 'no listeners pile up');
  for (const codec of [sender, receiver]) codec.close();
});

t.test('headers that inflate beyond 16 KiB, or are not compressed, are refused', async (t) => {
  const decode = async (block: Buffer) => {
    const codec = createHeaderCodec();
    return codec.decode(block).finally(() => codec.close());
  };
  // The count, two lengths and the name take 13 bytes.
  const blockOfSize = (size: number): Buffer =>
    deflateSync(encodeHeaders(new Map([['a', 'x'.repeat(size - 13)]])), {
      dictionary: headerDictionary,
      finishFlush: constants.Z_SYNC_FLUSH,
    });
  t.equal((await decode(blockOfSize(16_384))).get('a')?.length, 16_371);
  for (const size of [16_385, 1 << 20])
    await t.rejects(decode(blockOfSize(size)), new RangeError('the headers of a stream are too long'));
  await t.rejects(decode(Buffer.from('plain text')), { code: 'Z_DATA_ERROR' });
});
