/** Tests that the protobuf of recently sent objects is reused, within bounds of time and memory. */
import { decodeProtobuf, encodeProtobuf } from '@flotilla/api';
import { createManualClock } from '@flotilla/base';
import t from 'tap';
import { RecentEncodings, encodingsKeptMs } from '../../dist/cache/recent-encodings.js';
import type { Version } from '../../dist/cache/version.js';
import { ClientMemory } from '../../dist/request/client-memory.js';
import { startCluster } from '../support/cluster.ts';
import { configMap, configMaps } from '../support/objects.ts';

const budgetBytes = 10_000_000;
const newVersion = (): Version => ({}) as Version;

function open() {
  const clock = createManualClock();
  const memory = new ClientMemory(clock, budgetBytes);
  const encodings = new RecentEncodings(clock, memory);
  /** Asks for an encoding of 300 KB, and returns true if it was kept from an earlier call. */
  const isKept = (version: Version, form = 'a'): boolean => {
    let calls = 0;
    encodings.join([version], form, () => (calls++, Buffer.alloc(300_000)));
    return calls === 0;
  };
  return { clock, memory, encodings, isKept };
}

t.test('an encoding is kept for its version and form, until a fixed time after the first', async (t) => {
  const { clock, memory, isKept } = open();
  const [one, other] = [newVersion(), newVersion()];
  t.strictSame([isKept(one), isKept(one), isKept(one, 'b'), isKept(other)], [false, true, false, false]);
  await clock.advance(encodingsKeptMs - 1);
  t.ok(isKept(one));
  await clock.advance(1);
  t.equal(memory.heldBytes, 0);
  t.notOk(isKept(one));
});

t.test('encodings take a tenth of the budget at most, and the first ones stay', async (t) => {
  const { memory, isKept } = open();
  const versions = Array.from({ length: 5 }, newVersion);
  for (const version of versions) isKept(version);
  t.strictSame(
    versions.map((version) => isKept(version)),
    [true, true, true, false, false],
  );
  t.ok(memory.heldBytes >= 900_000 && memory.heldBytes <= budgetBytes / 10);
});

t.test('at the bound, encodings are dropped before the queue of a watcher', async (t) => {
  const { memory, isKept } = open();
  const version = newVersion();
  const queue = memory.openQueue(() => t.fail('the queue was dropped'));
  queue.set(100_000);
  isKept(version);
  queue.set(budgetBytes);
  t.equal(memory.heldBytes, budgetBytes);
  t.notOk(isKept(version));
});

t.test('a kept encoding does not keep a larger buffer alive', async (t) => {
  const { encodings } = open();
  const version = newVersion();
  const slice = (): Buffer => Buffer.alloc(1_000, 'ab').subarray(1, 4);
  encodings.join([version], 'a', slice);
  const kept = encodings.join([version], 'a', slice);
  t.strictSame([kept.toString(), kept.buffer.byteLength], ['bab', 3]);
});

t.test('kept and new encodings are joined in any order, and the same order shares its memory', async (t) => {
  const { encodings } = open();
  const versions = new Map(['a', 'bb', 'ccc', 'd'].map((key) => [key, { key } as Version]));
  const join = (...keys: readonly string[]): Buffer =>
    encodings.join(
      keys.flatMap((key) => versions.get(key) ?? []),
      'a',
      ({ key }) => Buffer.from(key),
    );
  const first = join('a', 'bb', 'ccc');
  t.equal(join('a', 'bb', 'ccc').buffer, first.buffer);
  for (const keys of [
    ['bb', 'ccc'],
    ['a', 'ccc'],
    ['ccc', 'a'],
    ['a', 'd', 'ccc'],
    ['a', 'bb', 'ccc'],
  ])
    t.equal(join(...keys).toString(), keys.join(''));
});

t.test('a repeated protobuf list has the changes since the first, in the shape that it asks for', async (t) => {
  const cluster = await startCluster();
  t.teardown(() => cluster.stop());
  const client = cluster.client();
  const list = async (shape = ''): Promise<Buffer> =>
    (await client.send(configMaps, { headers: { accept: `application/vnd.kubernetes.protobuf${shape}` } })).bytes;
  for (const name of ['a', 'b']) await client.create(configMaps, configMap(name, { text: 'first' }));
  await list(';as=PartialObjectMetadataList;v=v1;g=meta.k8s.io');
  await list();
  await client.send(`${configMaps}/b`, { method: 'DELETE' });
  await client.create(configMaps, configMap('b', { text: 'second' }));
  const expected = decodeProtobuf(encodeProtobuf((await client.get(configMaps)).json));
  t.strictSame(decodeProtobuf(await list())['items'], expected['items']);
});
