/** Tests `decodeUtf8` with each kind of input that it accepts. */
import t from 'tap';
import { decodeUtf8 } from '@flotilla/base';

t.test('decodeUtf8 handles buffers, views, invalid bytes, strings and absent protobuf fields', async (t) => {
  const cases = [
    [Buffer.from('größe'), 'größe'],
    [new TextEncoder().encode('a view').subarray(2, 5), 'vie'],
    [Uint8Array.of(0x61, 0xff), 'a\uFFFD'],
    ['text', 'text'],
    [[] as unknown as Uint8Array, ''],
    [null, ''],
    [undefined, ''],
  ] as const;
  for (const [bytes, expected] of cases) t.equal(decodeUtf8(bytes), expected);
});
