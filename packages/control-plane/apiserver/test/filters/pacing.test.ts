/**
 * Tests the order in which the pacer starts TLS handshakes and requests from nodes. In-memory streams replace sockets
 * so that all connections arrive in the same event loop iteration.
 */
import { createServer } from 'node:net';
import { PassThrough } from 'node:stream';
import { setImmediate as turn } from 'node:timers/promises';
import { createManualClock } from '@flotilla/base';
import t from 'tap';
import { createFlowControl } from '../../dist/flow-control/flow-control.js';
import { ArrivalPacer } from '../../dist/flow-control/pacing.js';
import { inLockstep, nextStep, queueWake } from '../../dist/request/scheduler.js';

const newPacer = (clock = createManualClock()): ArrivalPacer =>
  createFlowControl({ seats: 600, maxWaitMs: 15_000, clock }).pacer;

/**
 * Creates a server whose handshakes the pacer controls. The returned `begun` array lists the ClientHellos of the
 * handshakes that have started.
 */
function listenWith(pacer: ArrivalPacer) {
  const begun: string[] = [];
  const server = createServer((socket) => begun.push(String(socket.read())));
  pacer.paceHandshakes(server);
  const connect = (hello: string): PassThrough => {
    const socket = new PassThrough();
    socket.write(hello);
    server.emit('connection', socket);
    return socket;
  };
  return { begun, connect };
}

async function turns(count: number): Promise<void> {
  for (let i = 0; i < count; i++) await turn();
}

t.test(
  'the API server starts one TLS handshake per event loop iteration, alternating between client programs and skipping closed connections',
  async (t) => {
    const { begun, connect } = listenWith(newPacer());
    for (const hello of ['node-1', 'node-2', 'node-3', 'node-4', 'kubectl']) {
      const socket = connect(hello);
      if (hello === 'node-3') socket.end();
    }
    const counts = new Set([0]);
    for (; !begun.includes('node-1'); await turn()) counts.add(begun.length);
    t.strictSame(begun, ['node-4', 'kubectl', 'node-2', 'node-1']);
    t.strictSame([...counts], [0, 1, 2, 3]);
  },
);

t.test(
  "the API server's request pacer interleaves the steps of requests that arrive in the same event loop iteration",
  async (t) => {
    const steps: string[] = [];
    const serve = async (name: string): Promise<void> => {
      await inLockstep();
      for (const step of [1, 2]) await Promise.resolve(steps.push(`${name}${step}`));
    };
    await Promise.all(['a', 'b'].map((name) => turn().then(() => serve(name))));
    t.strictSame(steps, ['a1', 'b1', 'a2', 'b2']);
  },
);

t.test('all priorities get a slice in one event loop iteration, the highest first', async (t) => {
  const order: string[] = [];
  void nextStep().then(() => order.push('job'));
  void newPacer()
    .paceNodeRequest()
    .then(() => order.push('paced'));
  queueWake(() => order.push('watch'));
  void inLockstep().then(() => order.push('arrival'));
  await turn();
  t.strictSame(order, ['arrival', 'watch', 'paced', 'job']);
});

t.test('the API server spreads a burst of requests from nodes over many event loop iterations', async (t) => {
  const pacer = newPacer();
  let begun = 0;
  const wave = Array.from({ length: 100 }, () => pacer.paceNodeRequest().then(() => begun++));
  await turn();
  t.equal(begun, 8);
  t.strictSame(await Promise.all(wave), [...wave.keys()]);
});

t.test(
  'when more than 20,000 requests from nodes are queued, the API server starts the oldest early instead of dropping any',
  async (t) => {
    const pacer = newPacer();
    const begun: number[] = [];
    const send = (id: number): Promise<number> => pacer.paceNodeRequest().then(() => begun.push(id));
    const wave = Array.from({ length: 20_000 }, (_, id) => send(id));
    await Promise.resolve();
    t.equal(begun.length, 0);
    wave.push(send(20_000));
    await Promise.resolve();
    t.equal(begun[0], 0, 'the oldest has begun before the end of the turn');
    await Promise.all(wave);
    t.equal(begun.length, 20_001);
    t.ok(
      begun.every((id, index) => id === index),
      'all begin in the order of arrival',
    );
  },
);

t.test(
  'when the TLS handshake queue is full, the API server closes the oldest connections of the client program with the most queued handshakes',
  async (t) => {
    const { begun, connect } = listenWith(
      new ArrivalPacer(createManualClock(), { maxRequests: 100, maxHandshakes: 3 }),
    );
    const sockets = ['kubectl', 'node-1', 'node-2', 'node-3', 'node-4'].map(connect);
    await turns(6);
    t.strictSame(
      sockets.map(({ destroyed }) => destroyed),
      [false, true, true, false, false],
    );
    t.strictSame(begun, ['kubectl', 'node-4', 'node-3']);
    ['node-5', 'node-6', 'node-7'].forEach(connect);
    await turns(6);
    t.strictSame(begun.slice(3), ['node-7', 'node-6', 'node-5'], 'the queue has its whole room again');
  },
);

t.test('the API server closes a connection that sends no TLS ClientHello within 30 s', async (t) => {
  const clock = createManualClock();
  const { connect } = listenWith(newPacer(clock));
  const [silent, greeting] = [connect(''), connect('kubectl')];
  await turns(3);
  await clock.advance(29_999);
  t.equal(silent.destroyed, false);
  await clock.advance(1);
  t.strictSame([silent.destroyed, greeting.destroyed], [true, false]);
});

t.test(
  'a burst at one API server does not delay the requests and handshakes of another API server in the same process',
  async (t) => {
    const [busy, quiet] = [newPacer(), newPacer()];
    const wave = Array.from({ length: 100 }, () => busy.paceNodeRequest());
    let hasBegun = false;
    void quiet.paceNodeRequest().then(() => (hasBegun = true));
    await turn();
    t.equal(hasBegun, true);
    const [first, second] = [listenWith(busy), listenWith(quiet)];
    second.connect('node-0');
    ['node-1', 'node-2', 'node-3'].forEach(first.connect);
    while (second.begun.length === 0) await turn();
    t.strictSame(second.begun, ['node-0']);
    t.notOk(first.begun.includes('node-1'), 'on a shared stack, the oldest handshake would have been the last');
    await Promise.all(wave);
  },
);
