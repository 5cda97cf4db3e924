/** Tests how withBatchedWrites groups concurrent writes into calls, and how it reports their results. */
import { notFound } from '@flotilla/api';
import type { Transport } from '@flotilla/api-client';
import t from 'tap';
import { withBatchedWrites } from '../dist/transport/batched-writes.js';

const ref = { group: '', version: 'v1', resource: 'pods', namespace: 'default' };

/** Creates a batching transport whose calls stay pending until the test completes or fails them. */
function held() {
  const calls: { readonly names: readonly unknown[]; readonly answer: () => void; readonly fail: () => void }[] = [];
  const writeMany: Transport['writeMany'] = (writes, { signal }) =>
    new Promise((resolve, reject) => {
      const names = writes.map(({ body }) => body);
      signal?.addEventListener('abort', () => reject(new Error('aborted')));
      calls.push({
        names,
        fail: () => reject(new Error('lost')),
        answer: () =>
          resolve(
            names.map((name) =>
              name === 'absent'
                ? { status: 'rejected', reason: notFound({ group: '', resource: 'pods' }, 'absent') }
                : { status: 'fulfilled', value: `made ${String(name)}` },
            ),
          ),
      });
    });
  const alone: Transport['create'] = async (at, body, options) => {
    const [outcome] = await writeMany([{ verb: 'create', ref: at, body, options }], options);
    return outcome?.status === 'fulfilled' && outcome.value;
  };
  const transport = withBatchedWrites({ writeMany, create: alone } as unknown as Transport);
  const create = (name: string, signal?: AbortSignal, at = ref): Promise<unknown> =>
    transport.create(at, name, { signal });
  return { calls, create, transport };
}

/** Waits until the writes that were issued in the current event loop iteration have been sent. */
const turn = (): Promise<void> => new Promise((resolve) => setImmediate(() => setImmediate(resolve)));

t.test(
  'withBatchedWrites sends the creates of one event loop iteration in one call, and each create gets its own result',
  async (t) => {
    const { calls, create } = held();
    const answers = ['a', 'absent', 'b'].map((name) => create(name));
    await turn();
    t.strictSame(
      calls.map(({ names }) => names),
      [['a', 'absent', 'b']],
    );
    calls[0]?.answer();
    t.match(await Promise.allSettled(answers), [
      { value: 'made a' },
      { reason: { message: /"absent" not found/ } },
      { value: 'made b' },
    ]);
  },
);

t.test('withBatchedWrites queues writes while two calls are in flight, and then sends them in one batch', async (t) => {
  const { calls, create } = held();
  const made = Array.from({ length: 80 }, (_, i) => create(`first-${i}`));
  await turn();
  t.strictSame(
    calls.map(({ names }) => names.length),
    [32, 32],
  );
  made.push(create('late'));
  await turn();
  t.equal(calls.length, 2);
  calls[1]?.answer();
  await turn();
  t.equal(calls[2]?.names.length, 17);
  for (const { answer } of calls) answer();
  t.equal((await Promise.all(made)).at(-1), 'made late');
});

t.test(
  'withBatchedWrites uses separate calls for creates of different resources or with different abort signals',
  async (t) => {
    const { calls, create } = held();
    const ends = new AbortController();
    const aborted = create('a', ends.signal);
    const other = create('b', undefined, { ...ref, resource: 'services' });
    await turn();
    t.strictSame(
      calls.map(({ names }) => names),
      [['a'], ['b']],
    );
    ends.abort();
    await t.rejects(aborted, { message: 'aborted' });
    calls[1]?.answer();
    t.equal(await other, 'made b');
  },
);

t.test('when a batched call fails, only the creates in that batch fail, and later creates succeed', async (t) => {
  const { calls, create } = held();
  const lost = [create('a'), create('b')];
  await turn();
  calls[0]?.fail();
  t.match(await Promise.allSettled(lost), [{ reason: { message: 'lost' } }, { reason: { message: 'lost' } }]);
  const next = create('c');
  await turn();
  calls[1]?.answer();
  t.equal(await next, 'made c');
});

t.test('withBatchedWrites also batches updates, and does not queue them behind pending creates', async (t) => {
  const { calls, create, transport } = held();
  for (let i = 0; i < 300; i++) void create(`pod-${i}`);
  for (const name of ['a', 'b']) void transport.update(ref, name, {});
  await turn();
  t.strictSame(calls[2]?.names, ['a', 'b']);
});
