/**
 * Checks that the responses that the store assembles from raw bytes decode to the same messages as the generated
 * protobuf code produces.
 */
import assert from 'node:assert';
import fc from 'fast-check';
import t from 'tap';
import { etcdserverpb } from '@flotilla/wire';
import { plain } from '@flotilla/wire/test/support/plain';
import {
  type EntryResponse,
  type Outcome,
  type RangeResponse,
  createStore,
  encodeAnswer,
  isPlainPoint,
} from '@flotilla/mvcc';
import { operation } from '../support/operations.ts';
import { checkOperation, encodeOperation, execute, nextEntry, responseTypes } from '../support/server.ts';

const header = { cluster_id: 5, member_id: 6, raft_term: 7 };
const headerOf = (revision: number) => etcdserverpb.ResponseHeader.encode({ ...header, revision }).finish();

t.test('encodedPoint and encodeAnswer produce the same responses as the generated protobuf encoder', (t) => {
  let compared = 0;
  const property = fc.property(fc.array(operation, { minLength: 1, maxLength: 40 }), (operations) => {
    const store = createStore();
    for (const operationAt of operations) {
      const asked = operationAt(store.revision);
      if (checkOperation(asked)) continue;
      if (asked.type === 'range') {
        if (!isPlainPoint(asked.request)) continue;
        const encoded = store.encodedPoint(asked.request, headerOf(store.revision));
        if (
          !isSame(
            'range',
            store.range(asked.request),
            encoded.ok ? { ...encoded, response: encoded.response.bytes } : encoded,
          )
        )
          return false;
        compared++;
        continue;
      }
      const data = encodeOperation(asked);
      const outcome = data && store.apply([nextEntry(store, data)], () => true)[0]?.outcome;
      if (outcome?.ok !== true || outcome.reading) continue;
      if (asked.type === 'put' || asked.type === 'deleteRange' || asked.type === 'txn') {
        const { revision } = outcome;
        const response = encodeAnswer(asked.type, outcome.response, headerOf(revision));
        if (!isSame(asked.type, outcome, { ok: true, response, revision })) return false;
        compared++;
      }
    }
    return true;
  });
  t.doesNotThrow(() => fc.assert(property, { numRuns: 1200 }));
  t.ok(compared > 1000, `${compared} answers`);
  t.end();
});

t.test('encodeAnswer includes a response for every put in a txn with 100 puts', (t) => {
  const store = createStore();
  const success = Array.from({ length: 100 }, (_, i) => ({ request_put: { key: Buffer.from(`key ${i}`) } }));
  const outcome = execute(store, { type: 'txn', request: { success } });
  t.ok(outcome.ok);
  if (!outcome.ok) return t.end();
  const bytes = encodeAnswer('txn', outcome.response as EntryResponse, headerOf(outcome.revision));
  const { responses, succeeded } = etcdserverpb.TxnResponse.decode(bytes);
  t.equal(succeeded, true);
  t.equal(responses.length, 100);
  t.ok(responses.every((response) => Number(response.response_put?.header?.revision) === 2));
  t.end();
});

function isSame(
  type: keyof typeof responseTypes,
  outcome: Outcome<EntryResponse | RangeResponse>,
  encoded: Outcome<Uint8Array>,
): boolean {
  if (!outcome.ok || !encoded.ok) return !outcome.ok && !encoded.ok && outcome.error.code === encoded.error.code;
  const message = responseTypes[type];
  const expected = { ...outcome.response, header: { ...header, revision: outcome.revision } };
  const asPlain = (bytes: Uint8Array) => JSON.stringify(plain(message.decode(bytes)));
  return (
    asPlain(message.encode(expected).finish()) === asPlain(encoded.response) && outcome.revision === encoded.revision
  );
}

t.test('a large value is sent without a copy, and its bytes survive later writes of the key', (t) => {
  const store = createStore();
  const request = { key: Buffer.from('large') };
  const valueOf = (fill: number): Buffer => Buffer.alloc(600_000, fill);
  const put = (fill: number): unknown => execute(store, { type: 'put', request: { ...request, value: valueOf(fill) } });
  put(1);
  const [point, range] = [store.encodedPoint(request, headerOf(store.revision)), store.readRange(request)];
  assert(point.ok && range.ok);
  Array.from(range.response.measure(headerOf, Infinity));
  const [first = [], ...rest] = [...range.response.pieces(1024)].filter((pieces) => pieces !== undefined);
  t.ok(first[1] && first[1].buffer === point.response.parts[1]?.buffer, 'it leaves together with the header');
  for (const fill of [2, 3]) put(fill);
  for (const bytes of [point.response.bytes, Buffer.concat([...first, ...rest.flat()])]) {
    const { header: answered, kvs, count } = etcdserverpb.RangeResponse.decode(bytes);
    t.same([Number(answered?.revision), Number(count), kvs.length], [2, 1, 1]);
    t.ok(valueOf(1).equals(kvs[0]?.value ?? Buffer.of()));
  }
  t.end();
});
