/** Tests the peer health probes with which a machine detects which other nodes are down. */
import { Socket } from 'node:net';
import t, { type Test } from 'tap';
import { type Node, nodes } from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import { type Dial, createManualClock } from '@flotilla/base';
import { createRecordingLogger } from '@flotilla/base/test/support/bench';
import { answersProbe, placeOnly, watchPeers } from '@flotilla/network';
import { createNode } from './support/nodes.ts';

const failWith = (code: string): Promise<never> => Promise.reject(Object.assign(new Error(code), { code }));
const staySilent: Dial = (_, options) =>
  new Promise((_resolve, reject) => options?.signal?.addEventListener('abort', () => reject(new Error('aborted'))));

t.test(
  'answersProbe is true if the peer accepts or refuses the connection, and false if the peer is unreachable or the probe times out',
  async (t) => {
    const [clock, socket] = [createManualClock(), new Socket()];
    const probe = (dial: Dial) => answersProbe('10.244.2.255', dial, clock);
    t.equal(await probe(() => failWith('ECONNREFUSED')), true);
    t.equal(await probe(() => failWith('EHOSTUNREACH')), false);
    t.equal(await probe(() => Promise.resolve(socket)), true);
    t.strictSame([socket.destroyed, clock.pending], [true, 0]);
    const results: boolean[] = [];
    void probe(staySilent).then((result) => results.push(result));
    await clock.advance(1500);
    t.strictSame(results, [], 'an answer that came while this process was stalled still gets its turn');
    await clock.advance(1);
    t.strictSame(results, [false]);
  },
);

async function watch(t: Test, all: readonly Node[]) {
  const [clock, logger, client] = [createManualClock(), createRecordingLogger(), createMemoryServer().client()];
  for (const node of all) await client.resource(nodes).create(node);
  const bench = {
    down: new Set<string>(),
    silent: new Set<string>(),
    probed: [] as string[],
    published: [] as string[][],
  };
  const dial: Dial = (target, options) => {
    bench.probed.push(`${target.host}:${target.port}`);
    if (bench.silent.has(target.host)) return staySilent(target, options);
    return failWith(bench.down.has(target.host) ? 'EHOSTUNREACH' : 'ECONNREFUSED');
  };
  const peers = watchPeers({ client, nodeName: 'own', dial, clock, logger });
  t.teardown(() => peers.close());
  peers.onChange(() => bench.published.push([...peers.current()]));
  await clock.advance(0);
  return { ...bench, client, clock, logger, peers };
}

const own = createNode('own', ['192.0.2.11'], ['10.244.1.0/24']);
const two = createNode('two', ['192.0.2.12'], ['10.244.2.0/24']);
const three = createNode('three', [], ['10.244.3.0/24']);

t.test('watchPeers probes every other node once a second, at the last address of its pod CIDR', async (t) => {
  const { clock, probed, published, peers, logger } = await watch(t, [own, two, createNode('new', ['192.0.2.14'])]);
  await clock.advance(2000);
  t.strictSame(probed, ['10.244.2.255:9', '10.244.2.255:9']);
  t.strictSame([peers.current(), published, logger.lines], [new Set(), [], []]);
  await peers.close();
  t.equal(clock.pending, 0);
  const alone = await watch(t, [two]);
  await alone.clock.advance(2000);
  t.strictSame(alone.probed, [], 'the only node of a cluster is not probed');
});

t.test(
  'watchPeers reports a node that stops answering probes as suspected down, but not a node that has never answered',
  async (t) => {
    const { clock, down, published, logger } = await watch(t, [own, two, three]);
    down.add('10.244.3.255');
    await clock.advance(2000);
    down.add('10.244.2.255');
    await clock.advance(2000);
    down.clear();
    await clock.advance(1000);
    down.add('10.244.3.255');
    await clock.advance(1000);
    t.strictSame(published, [['two', '192.0.2.12'], [], ['three']]);
    const suspected = 'a node does not answer; avoiding its endpoints';
    t.strictSame(logger.lines, [
      ['info', suspected, { node: 'two' }],
      ['info', 'a node answers again', { node: 'two' }],
      ['info', suspected, { node: 'three' }],
    ]);
  },
);

t.test('watchPeers runs only one probe at a time for a silent node, and forgets a deleted node', async (t) => {
  const { client, clock, silent, probed, published } = await watch(t, [own, two]);
  await clock.advance(1000);
  silent.add('10.244.2.255');
  await clock.advance(2600);
  t.strictSame([probed.length, published], [2, [['two', '192.0.2.12']]]);
  await client.resource(nodes).delete({ name: 'two' });
  await clock.advance(0);
  t.strictSame(published.at(-1), []);
  await client.resource(nodes).create(two);
  silent.clear();
  await clock.advance(1000);
  t.equal(published.length, 2, 'a new node of the same name has no history');
});

t.test('placeOnly strips a Node object down to its identity, pod CIDRs and addresses', async (t) => {
  const metadata = { name: 'two', uid: 'u', resourceVersion: '5' };
  const whole = {
    ...two,
    metadata: { ...metadata, labels: { a: 'b' } },
    spec: { ...two.spec, unschedulable: true },
    status: { ...two.status, images: [] },
  };
  t.strictSame(placeOnly(whole), { ...two, metadata });
  const { status: _, ...unreported } = whole;
  t.strictSame(placeOnly(unreported).status, { addresses: undefined });
});
