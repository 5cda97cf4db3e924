/**
 * Tests the SPDY frames and header compression. The expected bytes are written by hand, following section 2 of the
 * SPDY/3.1 draft.
 */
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

t.test('SPDY data and control frames are encoded and parsed as the specification defines', async (t) => {
  for (const [title, bytes, frame] of frames) {
    t.strictSame('type' in frame ? controlFrame(frame) : dataFrame(frame), hex(bytes), title);
    t.strictSame(readFrames(hex(bytes)), { frames: [frame], rest: none }, title);
  }
  const together = hex(frames.map(([, bytes]) => bytes).join(''));
  t.strictSame(readFrames(together), { frames: frames.map(([, , frame]) => frame), rest: none });
  t.match(readFrames(hex('00000001 02000000')).frames, [{ isLast: false }], 'only the lowest flag is FIN');
  t.match(readFrames(hex('80000000 00000000')).frames, [{ type: 0 }], 'the highest bit alone makes a control frame');
});

t.test('readFrames returns an incomplete frame header or control frame as the unparsed rest', async (t) => {
  for (const part of ['', '00000005 000000', '80030006 00000004', '80030006 00000004 000000']) {
    const expected = { frames: [{ streamId: 1, isLast: false, bytes: hex('aa') }], rest: hex(part) };
    t.strictSame(readFrames(hex(`00000001 00000001 aa ${part}`)), expected, part);
  }
});

t.test(
  'readFrames returns the received part of an incomplete data frame immediately, and defers FIN to the last part',
  async (t) => {
    t.strictSame(readFrames(hex('00000005 01ffffff 6869')), {
      frames: [{ streamId: 5, isLast: false, bytes: hex('6869') }],
      rest: hex('00000005 01fffffd'),
    });
  },
);

t.test('readFrames accepts a control frame of 16 KiB and rejects a larger one', async (t) => {
  t.strictSame(readFrames(hex('80030001 00004000')).frames, []);
  t.throws(() => readFrames(hex('80030001 00004001')), new RangeError('a control frame is too long'));
});

t.test(
  'a SPDY header block is encoded as a count followed by names and values, each prefixed with its length in bytes',
  async (t) => {
    const block = hex('00000002 00000001 61 00000002 c3a4 00000001 62 00000000');
    const fields = new Map([
      ['a', 'ä'],
      ['b', ''],
    ]);
    t.strictSame(encodeHeaders(fields), block);
    t.strictSame(decodeHeaders(block), fields);
    t.strictSame(decodeHeaders(hex('00000000')), new Map());
    t.strictSame(decodeHeaders(hex('00000001 00000001 41 00000001 42')), new Map([['a', 'B']]), 'names are lower case');
    t.throws(
      () => decodeHeaders(hex('00000001 00000001 41 00000002 42')),
      new RangeError('a header block is truncated'),
    );
    t.throws(() => decodeHeaders(hex('00000001')), RangeError);
  },
);

t.test(
  'the SPDY header codec compresses with the SPDY/3 dictionary, as the dictionary checksum in its output shows',
  async (t) => {
    const codec = createHeaderCodec();
    t.teardown(() => codec.close());
    t.equal((await codec.encode(new Map())).subarray(2, 6).toString('hex'), 'e3c6a7c2');
  },
);

t.test('the SPDY header codec keeps its compression state from one header block to the next', async (t) => {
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

t.test(
  'the SPDY header codec rejects a block that decompresses to more than 16 KiB or is not compressed',
  async (t) => {
    const decode = async (block: Buffer) => {
      const codec = createHeaderCodec();
      return codec.decode(block).finally(() => codec.close());
    };
    // Subtract 13 bytes for the field count, the two length prefixes and the one-letter name.
    const blockOfSize = (size: number): Buffer =>
      deflateSync(encodeHeaders(new Map([['a', 'x'.repeat(size - 13)]])), {
        dictionary: headerDictionary,
        finishFlush: constants.Z_SYNC_FLUSH,
      });
    t.equal((await decode(blockOfSize(16_384))).get('a')?.length, 16_371);
    for (const size of [16_385, 1 << 20])
      await t.rejects(decode(blockOfSize(size)), new RangeError('the headers of a stream are too long'));
    await t.rejects(decode(Buffer.from('plain text')), { code: 'Z_DATA_ERROR' });
  },
);
