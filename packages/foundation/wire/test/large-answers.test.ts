/**
 * Tests that a gRPC response that is assembled from many encoded parts arrives intact, even if it is larger than a flow
 * control window, a frame or a socket's buffer.
 */
import { once } from 'node:events';
import http2 from 'node:http2';
import t from 'tap';
import { Encoded, etcdserverpb, rpcServerKinds, toSafeInteger } from '@flotilla/wire';
import { encode, serve } from './support/rpc-fixture.ts';

const { RangeRequest, RangeResponse } = etcdserverpb;
const largestWindow = 2 ** 31 - 1;

/**
 * Returns an encoded RangeResponse with `keys` keys. Each key is a separately encoded part, and the count is the last
 * part.
 */
function answerOf(keys: number, valueBytes: number): Encoded {
  const value = Buffer.alloc(valueBytes, 'v');
  const kvs = Array.from({ length: keys }, (_, i) =>
    RangeResponse.encode({ kvs: [{ key: encode(`key ${i}`), value }] }).finish(),
  );
  return new Encoded(...kvs, RangeResponse.encode({ count: keys }).finish());
}

for (const kind of rpcServerKinds) {
  t.test(
    `${kind} server: a response that is assembled from several encoded parts arrives as one message`,
    async (t) => {
      for (const [keys, valueBytes] of [
        [3, 10],
        [200, 10_000],
        [2, 1_000_000],
      ] as const) {
        const { kv } = await serve(t, kind, { kv: { Range: () => Promise.resolve(answerOf(keys, valueBytes)) } });
        const { kvs, count } = await kv.Range({ key: encode('a') });
        t.equal(toSafeInteger(count), keys);
        t.ok(
          kvs.every(
            ({ key, value }, i) => Buffer.from(key ?? []).toString() === `key ${i}` && value?.length === valueBytes,
          ),
        );
      }
    },
  );
}

t.test(
  'a gRPC client that advertises the maximum flow control window receives a large response intact, with an OK status',
  async (t) => {
    const answer = answerOf(100, 500_000);
    const { port } = await serve(t, 'flotilla', { kv: { Range: () => Promise.resolve(answer) } });
    const session = http2.connect(`http://127.0.0.1:${port}`, { settings: { initialWindowSize: largestWindow } });
    t.teardown(() => session.close());
    await once(session, 'connect');
    session.setLocalWindowSize(largestWindow);
    const call = session.request({
      ':method': 'POST',
      ':path': '/etcdserverpb.KV/Range',
      'content-type': 'application/grpc',
      te: 'trailers',
    });
    const request = RangeRequest.encode({ key: encode('a') }).finish();
    const prefix = Buffer.alloc(5);
    prefix.writeUInt32BE(request.length, 1);
    call.end(Buffer.concat([prefix, request]));
    await once(call, 'response');
    let status: unknown;
    call.on('trailers', (trailers: http2.IncomingHttpHeaders) => {
      status = trailers['grpc-status'];
    });
    const chunks: Buffer[] = [];
    for await (const chunk of call) chunks.push(chunk as Buffer);
    const body = Buffer.concat(chunks);
    t.equal(body.readUInt32BE(1), body.length - 5);
    t.ok(body.subarray(5).equals(answer.bytes));
    t.equal(status, '0');
  },
);
