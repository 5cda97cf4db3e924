import t from 'tap';
import { decodeUtf8 } from '@flotilla/base';

t.test('bytes, views, texts and absent fields are decoded', async (t) => {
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
