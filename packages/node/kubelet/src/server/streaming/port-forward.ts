/**
 * Connections to a pod's ports for `kubectl port-forward`: for each, the client opens a stream for errors and one for data, which name the
 * port. Over websockets without SPDY, as `@kubernetes/client-node` has it, each port of the query has two channels.
 */
import { Duplex } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import type { WebSocket } from 'ws';
import { errorCodeOf, errorMessageOf } from '@flotilla/base';
import type { SpdySession, SpdyStream } from '@flotilla/cri';

/** Connects to a port of the pod. */
export type DialPort = (port: number) => Promise<Duplex>;

export async function forwardOverSpdy(session: SpdySession, dial: DialPort): Promise<void> {
  /** Request id → the stream for its errors, until that for its data comes. */
  const errors = new Map<string, SpdyStream>();
  for await (const stream of session.streams) {
    const id = stream.headers.get('requestid') ?? stream.headers.get('port') ?? '';
    if (stream.headers.get('streamtype') === 'error') {
      // A stream closes only when its end was read.
      errors.set(id, stream.resume());
      stream.once('close', () => errors.get(id) === stream && errors.delete(id));
      continue;
    }
    const error = errors.get(id);
    errors.delete(id);
    const port = Number(stream.headers.get('port'));
    forward(stream, port, dial)
      .catch((problem: unknown) => error?.write(problemText(port, problem)))
      .finally(() => {
        error?.end();
        stream.resume().end();
      });
  }
}

/** Resolves when both directions have ended, with the errors that broke them. Rejects if the port can't be dialed. */
async function forward(stream: Duplex, port: number, dial: DialPort): Promise<readonly unknown[]> {
  const connection = await dial(port);
  const outcomes = await Promise.allSettled([pipeline(stream, connection), pipeline(connection, stream)]);
  return outcomes.flatMap((outcome): unknown[] => (outcome.status === 'rejected' ? [outcome.reason] : []));
}

function problemText(port: number, problem: unknown): string {
  return `an error occurred forwarding ${port}: ${errorMessageOf(problem)}`;
}

/**
 * Ports of the query, in order: the data of port i comes on channel 2i, its errors on 2i + 1; each begins with the port. The WebSocket
 * closes when the last port has ended.
 */
export function forwardOverChannels(socket: WebSocket, ports: readonly number[], dial: DialPort): void {
  const send = (number: number, bytes: Buffer, done?: () => void): void => {
    if (socket.readyState === socket.OPEN)
      socket.send(Buffer.concat([Buffer.of(number), bytes]), { binary: true }, done);
    else done?.();
  };
  /** The streams of the ports that have not ended, by their data channel. */
  const open = new Map<number, Duplex>();
  for (const [index, port] of ports.entries()) {
    const named = Buffer.alloc(2);
    named.writeUInt16LE(port);
    send(2 * index, named);
    send(2 * index + 1, named);
    const stream = new Duplex({
      read: () => socket.resume(),
      write: (chunk: Buffer, _encoding, done) => send(2 * index, chunk, done),
    });
    const fail = (problem: unknown): void => send(2 * index + 1, Buffer.from(problemText(port, problem)));
    open.set(2 * index, stream);
    forward(stream, port, dial)
      .then((errors) => {
        // containerd reports a refused port only after it has opened the stream.
        const refusal = errors.find((error) => errorCodeOf(error) === 'DIAL_FAILED');
        if (refusal) fail(refusal);
      }, fail)
      .finally(() => {
        open.delete(2 * index);
        // Unread data for this port may have paused the WebSocket.
        socket.resume();
        if (open.size === 0) socket.close(1000);
      });
  }
  socket.on('message', (data: Buffer) => {
    if (open.get(data[0] ?? 0)?.push(data.subarray(1)) === false) socket.pause();
  });
  socket.on('close', () => open.forEach((stream) => stream.push(null)));
}
