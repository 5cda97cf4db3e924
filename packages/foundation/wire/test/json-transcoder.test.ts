/** Tests the conversion of encoded responses to the JSON of etcd's gateway. */
import t from 'tap';
import { etcdserverpb, fromId, fromUnsignedId } from '@flotilla/wire';
import { jsonCodec } from '@flotilla/wire/json';

t.test('a response becomes the same JSON however its bytes are split', (t) => {
  const kv = { key: Buffer.from('key'), value: Buffer.alloc(0), version: 0, lease: fromId(-2n) };
  const bytes = etcdserverpb.WatchResponse.encode({
    header: { cluster_id: fromUnsignedId(2n ** 64n - 1n), revision: 300 },
    created: false,
    canceled: true,
    cancel_reason: 'ü"',
    events: [{ type: 0, kv }, { type: 1, kv: {} }, {}],
  }).finish();
  const expected = JSON.stringify({
    header: { cluster_id: '18446744073709551615', revision: '300' },
    canceled: true,
    cancel_reason: 'ü"',
    events: [{ kv: { key: 'a2V5', lease: '-2' } }, { type: 'DELETE', kv: {} }, {}],
  });
  for (const size of [1, 2, 7, bytes.length]) {
    const transcoder = jsonCodec('/etcdserverpb.Watch/Watch').transcoder(bytes.length);
    let text = '';
    for (let at = 0; at < bytes.length; at += size) text += transcoder.write(bytes.subarray(at, at + size));
    t.equal(text, expected);
  }
  t.end();
});
