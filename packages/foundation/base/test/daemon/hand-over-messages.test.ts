/** Tests both ends of the messages that pass a connection to a child process, over a simulated IPC channel. */
import { EventEmitter } from 'node:events';
import { Socket } from 'node:net';
import { createManualClock } from '@flotilla/base';
import { override } from '../support/bench.ts';
import t from 'tap';
import { acceptFromSupervisor, createChildAcceptor } from '../../dist/daemon/hand-over.js';

function createChild(state: object = {}) {
  const [clock, sent] = [createManualClock(), [] as object[]];
  const running = { connected: true, exitCode: null, signalCode: null, send: (message: object) => sent.push(message) };
  const child = Object.assign(new EventEmitter(), running, state);
  return { child, clock, sent, ...createChildAcceptor(child as never, clock) };
}

void t.test('the supervisor keeps a connection that the child has lost or refused', async (t) => {
  const { child, clock, accept } = createChild();
  const sockets = [new Socket(), new Socket(), new Socket(), new Socket()];
  const outcomes = Promise.all(sockets.map((socket) => accept(socket, {})));
  child.emit('message', { type: 'other', id: 0, isAccepted: true });
  for (const id of [1, 2, 3]) child.emit('message', { type: 'answer', id, isAccepted: id !== 2 });
  const taken = [false, true, false, true];
  t.strictSame([await outcomes, sockets.map(({ destroyed }) => destroyed), clock.pending], [taken, taken, 0]);
});

void t.test(
  'the supervisor pings a child that is silent for a second, and asks nothing of one that is gone',
  async (t) => {
    const { child, clock, sent, accept } = createChild();
    const outcome = accept(new Socket(), { isTls: true });
    await clock.advance(1_000);
    child.emit('exit');
    t.strictSame(
      [await outcome, ...sent],
      [false, { type: 'connection', isTls: true, id: 0 }, { type: 'ping', id: 1 }],
    );
    for (const state of [{ connected: false }, { exitCode: 0 }, { signalCode: 'SIGKILL' }])
      t.equal(await createChild(state).ping(), false);
  },
);

void t.test('a child answers each numbered message, and closes its copy of a connection that it refuses', async (t) => {
  const [channel, steps] = [new EventEmitter(), [] as object[]];
  override(t, process, 'on', channel.on.bind(channel));
  override(t, process, 'send', (message: object) => steps.push(message));
  acceptFromSupervisor((_, details) => steps.push(details) > 0 && details.isTls === true);
  const answer = (isAccepted: boolean) => ({ type: 'answer', id: 1, isAccepted });
  const [connection, details] = [
    { type: 'connection', id: 1 },
    { isTls: true, maxPerClient: 2 },
  ];
  for (const [message, socket, isClosed, expected] of [
    [{ type: 'close' }, undefined, undefined, []],
    [{ type: 'ping', id: 1 }, undefined, undefined, [answer(true)]],
    [connection, undefined, undefined, [answer(false)]],
    [connection, new Socket(), true, [{}, answer(false)]],
    [{ ...connection, ...details }, new Socket(), false, [details, answer(true)]],
  ] as const) {
    channel.emit('message', message, socket);
    t.strictSame([socket?.destroyed, steps.splice(0)], [isClosed, expected]);
  }
});
