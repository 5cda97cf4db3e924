/** Tests that an update of a JSON value keeps the numbers that a double does not hold. */
import { createManualClock } from '@flotilla/base';
import t from 'tap';
import { Attempt } from '../dist/store/attempt.js';
import type { Connection } from '../dist/store/connection.js';
import { jsonCodec } from '../dist/store/keyspace.js';

type Value = Record<string, unknown> & { readonly list: unknown[] };
type Change = (value: Value) => unknown;

/** Applies the changes in one attempt, as a batch of updates does, and returns the text that it would write. */
async function updated(stored: string, ...changes: Change[]): Promise<string | undefined> {
  const range = async () => ({ header: { revision: 1 }, kvs: [{ key: 'k', value: Buffer.from(stored) }] });
  const connection = { etcd: { kv: { range } }, clock: createManualClock() } as unknown as Connection;
  const attempt = new Attempt(connection, undefined);
  const space = { connection, prefix: '', fences: [], codec: jsonCodec() };
  const json = attempt.in(space);
  for (const change of changes) json.put('k', change((await json.get('k')) as Value));
  const codec = { encode: String, decode: String };
  return (await attempt.in({ ...space, codec }).get('k')) as string | undefined;
}

t.test('an update keeps the digits of the numbers that it does not touch', async (t) => {
  const count: Change = (value) => ({ ...value, n: Number(value['n']) + 1 });
  const numbers = ['1e400', '-1E+400', '1e-400', '3e-324', '-0', '-0.0', '-0e1', '0.1234567890123456789012'];
  const integers = ['9007199254740993', '9007199254740993.0', '9007199254740993e0'];
  const nested = ['[1e400,2e400]', '{"__proto__":-0,"n\\"":["n1","s","Infinity",null,true,18446744073709551617]}'];
  for (const x of [...numbers, ...integers, ...nested])
    t.equal(await updated(`{"x":${x},"n":0}`, count, count), `{"x":${x},"n":2}`);
  t.equal(await updated('1e400', (value) => value), '1e400');
});

t.test('an update writes the numbers that it changes or adds', async (t) => {
  const stored = '{"a":1e-400,"b":-0,"c":9007199254740993.0,"list":[1e-400]}';
  const change: Change = ({ a, list }) => ({ a, b: 0, c: 2n ** 53n, d: 0, e: 1e20, list: [...list, 0] });
  t.equal(await updated(stored, change), '{"a":1e-400,"b":0,"c":9007199254740992,"d":0,"e":1e+20,"list":[1e-400,0]}');
  t.equal(await updated('{"x":1e400}', () => ({ x: null })), '{"x":null}');
});

t.test('a number keeps its digits when its item moves within an array', async (t) => {
  const stored = '{"list":[1,{"x":1e-400,"n":0},9007199254740993.0]}';
  const change: Change = ({ list }) => ({ list: list.slice(1).toReversed() });
  t.equal(await updated(stored, change), '{"list":[9007199254740993.0,{"x":1e-400,"n":0}]}');
});

t.test('an update fails if it is unclear which stored number it has kept', async (t) => {
  const cases: readonly (readonly [string, Change])[] = [
    ['{"list":[9007199254740993.0,9007199254740992.0]}', ({ list }) => ({ list: list.slice(1) })],
    ['{"list":[1,1e-400]}', ({ list }) => ({ list: [0, ...list] })],
    ['{"x":1e400}', ({ x }) => ({ y: x })],
  ];
  for (const [stored, change] of cases)
    await t.rejects(updated(stored, change), {
      code: 'ETCD_INVALID_VALUE',
      message: /cannot keep the stored numbers/u,
    });
});
