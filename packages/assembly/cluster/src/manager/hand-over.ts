/** Passes connections from the supervisor to a daemon over their IPC channel. The daemon answers each message, in order. */
import { Socket } from 'node:net';
import { type Clock, isRecord } from '@flotilla/base';
import type { ChildProcess } from '@flotilla/base/child-process';
import type { Acceptor } from '@flotilla/network';

/** Serves a connection that was accepted elsewhere. Returns false, without touching it, if the daemon is closing. */
export type Accept = (...args: Parameters<Acceptor['accept']>) => boolean;

/** Node drops a message whose socket finds no free descriptor. The answer to a ping after this time shows the gap. */
const lossCheckMs = 1000;

/** The supervisor's side. */
export function createChildAcceptor(child: ChildProcess, clock: Clock): Acceptor {
  const unanswered = new Map<number, (isAccepted: boolean) => void>();
  let nextId = 0;
  const settleUpTo = (lastId: number, isAccepted: boolean): void => {
    for (const [id, resolve] of unanswered) {
      if (id > lastId) break;
      unanswered.delete(id);
      resolve(id === lastId && isAccepted);
    }
  };
  child.on('message', (value) => {
    if (isRecord(value) && value['type'] === 'answer') settleUpTo(Number(value['id']), value['isAccepted'] === true);
  });
  // Node delays `disconnect` for as long as a socket is on its way.
  child.once('exit', () => settleUpTo(Infinity, false));
  const ask = (message: object, socket?: Socket): Promise<boolean> =>
    new Promise((resolve) => {
      if (!child.connected || child.exitCode !== null || child.signalCode !== null) return resolve(false);
      const id = nextId++;
      unanswered.set(id, resolve);
      // A write fails only if the daemon is exiting.
      child.send({ ...message, id }, socket, { keepOpen: true }, () => undefined);
    });
  const ping = (): Promise<boolean> => ask({ type: 'ping' });
  return {
    ping,
    async accept(socket, details) {
      const lossCheck = clock.after(lossCheckMs, () => void ping());
      const isAccepted = await ask({ type: 'connection', ...details }, socket);
      lossCheck.cancel();
      // This closes only our descriptor.
      if (isAccepted) socket.destroy();
      return isAccepted;
    },
  };
}

/** The daemon's side. It answers before it reads from a socket, so without an answer another daemon can have it. */
export function acceptFromSupervisor(accept: Accept): void {
  process.on('message', (value, handle) => {
    if (!isRecord(value) || value['id'] === undefined) return;
    const { type, id, maxPerClient, isTls } = value;
    const socket = handle instanceof Socket ? handle : undefined;
    const details = { ...(typeof maxPerClient === 'number' && { maxPerClient }), ...(isTls === true && { isTls }) };
    const isAccepted = socket ? accept(socket, details) : type === 'ping';
    if (!isAccepted) socket?.destroy();
    // Errors are ignored: the `disconnect` event reports a supervisor that is gone.
    process.send?.({ type: 'answer', id, isAccepted }, undefined, {}, () => undefined);
  });
}
