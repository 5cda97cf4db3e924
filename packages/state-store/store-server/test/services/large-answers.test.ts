/** Tests large answers and clients that don't read them, against a real member over gRPC and the JSON gateway. */
import { once } from 'node:events';
import http2 from 'node:http2';
import { until } from '@flotilla/base/test/support/until';
import t, { type Test } from 'tap';
import { etcdserverpb, rpcServerKinds, toSafeInteger } from '@flotilla/wire';
import type { StoreOptionValues } from '@flotilla/store-server';
import { connect, planCluster, startAll } from '../support/cluster.ts';
import { exceeded, refuseIf, testBoundaries, withMemoryCap } from '@flotilla/base/test/support/boundaries';
import { createClientBudget } from '../../dist/servers.js';
import { systemClock } from '@flotilla/base';

const b = (text: string): Uint8Array => Buffer.from(text);
const prefix = { key: b('/k/'), range_end: b('/k0') };
const mebibyte = 1024 * 1024;

/** Starts a member with `count` keys that have values of `valueBytes`. */
async function filled(
  t: Test,
  [count, valueBytes]: readonly [number, number],
  options: Partial<StoreOptionValues> = {},
) {
  const plan = await planCluster(1, options);
  const [store] = await startAll(plan);
  const [endpoint] = plan.endpoints;
  if (!store || !endpoint) throw new Error('no member');
  const client = connect(endpoint);
  const url = store.clientUrls[0] as string;
  const session = http2.connect(url, { settings: { initialWindowSize: 1000 } });
  t.teardown(async () => {
    session.destroy();
    client.close();
    await store.close();
    await plan.clean();
  });
  const value = Buffer.alloc(valueBytes, 'v');
  const perTxn = Math.min(100, Math.floor(mebibyte / valueBytes));
  for (let first = 0; first < count; first += perTxn) {
    const keys = Array.from({ length: perTxn }, (_, i) => b(`/k/${String(first + i).padStart(6, '0')}`));
    await client.kv.Txn({ success: keys.map((key) => ({ request_put: { key, value } })) });
  }
  /** Sends a request, and reads nothing until `read` is called. */
  const stall = (path: string, message: Uint8Array) => {
    const stream = session.request({
      ':method': 'POST',
      ':path': `/etcdserverpb.${path}`,
      'content-type': 'application/grpc',
    });
    const head = Buffer.alloc(5);
    head.writeUInt32BE(message.length, 1);
    stream.end(Buffer.concat([head, message]));
    stream.on('error', () => undefined);
    const trailers = new Promise<http2.IncomingHttpHeaders>((resolve) => stream.once('trailers', resolve));
    const read = async () => {
      const body = Buffer.concat((await stream.toArray()) as Buffer[]);
      return { body: body.subarray(5), trailers: await trailers };
    };
    return { stream, begun: once(stream, 'response'), read };
  };
  const { machine } = store.member;
  const pinCount = (): number =>
    (machine.store as unknown as { keyspace: { pins: { size: number } } }).keyspace.pins.size;
  return { client, url, stall, pinCount, budget: machine.scheduler.budget };
}

for (const kind of rpcServerKinds) {
  t.test(`${kind}: the ranges of a large txn show the state at their places in it`, async (t) => {
    const { client, pinCount } = await filled(t, [1000, 1000], { 'grpc-server': kind });
    const range = { request_range: prefix };
    const remove = { request_delete_range: { key: b('/k/000500'), range_end: prefix.range_end, prev_kv: true } };
    const { responses } = await client.kv.Txn({
      success: [range, remove, range, { request_put: { key: b('/k/0') } }, range],
    });
    const counts = responses.map((each) => (each.response_range?.kvs ?? each.response_delete_range?.prev_kvs)?.length);
    t.same(counts, [1000, 500, 500, undefined, 501]);
    t.equal(pinCount(), 0);
  });
}

t.test('a response above 2 GiB is refused, and the error says whether the txn has been committed', async (t) => {
  const { client, pinCount } = await filled(t, [20, mebibyte]);
  const ranges = Array.from({ length: 120 }, () => ({ request_range: prefix }));
  await t.rejects(client.kv.Txn({ success: ranges }), {
    message: /^etcdserver: the response exceeds the limit of 2 GiB/,
  });
  await t.rejects(client.kv.Txn({ success: [...ranges, { request_put: { key: b('done') } }] }), {
    message: /^etcdserver: the request has been committed, but the response exceeds the limit of 2 GiB/,
  });
  t.equal(toSafeInteger((await client.kv.Range({ key: b('done') })).count), 1);
  t.equal(pinCount(), 0);
});

t.test('a txn that writes is refused before it is proposed if its compares cover too many values', async (t) => {
  const { client } = await filled(t, [4000, 1]);
  const compare = Array.from({ length: 128 }, () => ({ ...prefix, target: 3, value: b('v') }));
  await t.rejects(client.kv.Txn({ compare, success: [{ request_put: { key: b('done') } }] }), {
    message: /may cover 5000000 keys/,
  });
  t.equal((await client.kv.Txn({ compare })).succeeded, true, 'a txn that only reads has no such limit');
});

t.test(
  'an unread response holds little memory, outlasts a compaction, and its view ends with its caller',
  async (t) => {
    const { client, stall, pinCount, budget } = await filled(t, [2000, 10_000]);
    const request = etcdserverpb.RangeRequest.encode(prefix).finish();
    const [patient, leaving] = [stall('KV/Range', request), stall('KV/Range', request)];
    await Promise.all([patient.begun, leaving.begun]);
    const { header } = await client.kv.DeleteRange(prefix);
    const compacted = client.kv.Compact({ revision: header?.revision ?? 0, physical: true });
    t.ok(budget.heldBytes > 0 && budget.heldBytes < 2 * mebibyte, `${budget.heldBytes} bytes of 40 MB`);
    leaving.stream.close(http2.constants.NGHTTP2_CANCEL);
    await until(pinCount, { equals: 1 });
    t.equal(etcdserverpb.RangeResponse.decode((await patient.read()).body).kvs.length, 2000);
    await compacted;
    t.equal(pinCount(), 0);
    t.equal(budget.heldBytes, 0);
  },
);

t.test('many unread responses stay within the budget, and their calls end so that others get theirs', async (t) => {
  const { client, stall, budget } = await filled(t, [1, mebibyte]);
  const key = b('/k/000000');
  const calls = Array.from({ length: 600 }, () =>
    stall('KV/Range', etcdserverpb.RangeRequest.encode({ key }).finish()),
  );
  await until(() => budget.isFull);
  t.equal(toSafeInteger((await client.kv.Range({ key, keys_only: true })).count), 1, 'a small read is answered');
  t.ok(budget.heldBytes < budget.maxBytes + 8 * mebibyte, `${budget.heldBytes} bytes`);
  t.equal((await client.kv.Range({ key })).kvs[0]?.value?.length, mebibyte);
  const { trailers } = await (calls[0] as (typeof calls)[number]).read();
  t.match(trailers, { 'grpc-status': '14', 'grpc-message': /reads too slowly/ });
});

t.test(
  'in a full budget, a response of 8 KB is sent, and one of 16 KB waits',
  withMemoryCap(async (t) => {
    const { client, budget } = await filled(t, [0, 1]);
    for (const key of ['/k/a', '/k/b']) await client.kv.Put({ key: b(key), value: Buffer.alloc(8_000) });
    const account = budget.open({ transferredBytes: () => 0, evict: () => undefined });
    account.set(budget.maxBytes);
    const large = client.kv.Range(prefix);
    // A large response that did not wait would arrive before the last of these.
    for (let round = 0; round < 5; round++) await client.kv.Range({ key: b('/k/a') });
    t.equal(await Promise.race([large, Promise.resolve('waiting')]), 'waiting');
    account.set(0);
    t.equal((await large).kvs.length, 2);
  }),
);

t.test('a large value is not copied before the budget counts it', async (t) => {
  const { stall, budget } = await filled(t, [2, mebibyte]);
  const request = etcdserverpb.RangeRequest.encode(prefix).finish();
  const calls = Array.from({ length: 250 }, () => stall('KV/Range', request));
  let begun = 0;
  for (const { stream } of calls) stream.once('response', () => begun++);
  await until(() => budget.isFull && begun > 0);
  await calls[budget.maxBytes / mebibyte / 2]?.begun;
  t.ok(begun < budget.maxBytes / mebibyte + 8, `${begun} responses have begun`);
});

t.test('the JSON gateway sends a large response as the client reads it', async (t) => {
  const { url, pinCount } = await filled(t, [4000, 10_000]);
  const body = JSON.stringify({ success: [{ request_range: { key: btoa('/k/'), range_end: btoa('/k0') } }] });
  const response = await fetch(`${url}/v3/kv/txn`, { method: 'POST', body });
  t.equal(pinCount(), 1, 'the response has begun before it is complete');
  const { responses } = (await response.json()) as {
    responses: { response_range: { kvs: { value: string }[]; count: string } }[];
  };
  t.equal(responses[0]?.response_range.count, '4000');
  t.same(new Set(responses[0]?.response_range.kvs.map(({ value }) => atob(value).length)), new Set([10_000]));
});

/** A key that makes a request whose only field is the key exactly this large. */
const keyFilling = (requestBytes: number): Uint8Array => Buffer.alloc(requestBytes - 4, 'k');
const writeDone = [{ request_put: { key: b('done') } }];

/** Compares this many keys, in compares of 40,000 keys or 4,000 values each, and one for the rest. */
async function compareKeys(
  t: Test,
  count: number,
  { each, target }: { readonly each: number; readonly target: object },
) {
  const { client } = await filled(t, [each, 1]);
  const compare = Array.from({ length: Math.floor(count / each) }, () => ({ ...prefix, ...target }));
  const rest = count % each === 0 ? [] : [{ key: b('/k/000000'), range_end: b('/k/000001'), ...target }];
  await client.kv.Txn({ compare: [...compare, ...rest], success: writeDone });
}

testBoundaries(t, {
  'the bytes of a write': {
    limit: 1.5 * mebibyte,
    attempt: async (bytes, t) => (await filled(t, [0, 1])).client.kv.Put({ key: b('k'), value: keyFilling(bytes - 3) }),
    refusal: /request is too large/u,
  },
  'the bytes of a read': {
    limit: 2 * mebibyte,
    attempt: async (bytes, t) => (await filled(t, [0, 1])).client.kv.Range({ key: keyFilling(bytes) }),
    refusal: /larger than max/u,
  },
  'the keys that a write compares': {
    limit: 5_000_000,
    attempt: (count, t) => compareKeys(t, count, { each: 40_000, target: { target: 0, result: 1, version: 0 } }),
    refusal: /may cover 5000000 keys/u,
    isExpensive: true,
  },
  'the values that a write compares': {
    limit: 500_000,
    attempt: (count, t) => compareKeys(t, count, { each: 4_000, target: { target: 3, value: b('v') } }),
    refusal: /may cover 5000000 keys/u,
  },
  'the MiB of a response': {
    limit: 2_048,
    margin: 16,
    async attempt(mebibytes, t) {
      const { stall } = await filled(t, [16, mebibyte], { 'max-txn-ops': 200 });
      const success = Array.from({ length: mebibytes / 16 }, () => ({ request_range: prefix }));
      const { stream, begun } = stall('KV/Txn', etcdserverpb.TxnRequest.encode({ success }).finish());
      const [head] = (await begun) as [http2.IncomingHttpHeaders];
      stream.close(http2.constants.NGHTTP2_CANCEL);
      refuseIf(head['grpc-status'] === '8');
    },
    refusal: exceeded,
  },
});

t.test(
  "the clients' budget is a sixteenth of the memory limit, from 32 to 128 MiB, and fits four requests",
  async (t) => {
    const budgetOf = (limit: number, request = 1.5): number =>
      createClientBudget({ maxRequestBytes: request * mebibyte } as never, systemClock, limit * mebibyte).maxBytes /
      mebibyte;
    t.strictSame(
      [496, 512, 528, 2_032, 2_048, Infinity].map((limit) => budgetOf(limit)),
      [32, 32, 33, 127, 128, 128],
    );
    t.strictSame([budgetOf(512, 8), budgetOf(512, 9)], [32, 36]);
  },
);
