/**
 * Connections to a pod's ports for `kubectl port-forward`: for each, the client opens a stream for errors and one for data, which name the
 * port. Over websockets without SPDY, as `@kubernetes/client-node` has it, each port of the query has two channels.
 */
import { Duplex } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import type { WebSocket } from 'ws';
import { errorMessageOf } from '@flotilla/base';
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

async function forward(stream: Duplex, port: number, dial: DialPort): Promise<void> {
  const connection = await dial(port);
  await Promise.allSettled([pipeline(stream, connection), pipeline(connection, stream)]);
}

function problemText(port: number, problem: unknown): string {
  return `an error occurred forwarding ${port}: ${errorMessageOf(problem)}`;
}

/** Ports of the query, in order: the data of port i comes on channel 2i, its errors on 2i + 1; each begins with the port. */
export function forwardOverChannels(socket: WebSocket, ports: readonly number[], dial: DialPort): void {
  const send = (number: number, bytes: Buffer, done?: () => void): void => {
    if (socket.readyState === socket.OPEN)
      socket.send(Buffer.concat([Buffer.of(number), bytes]), { binary: true }, done);
    else done?.();
  };
  const connections = ports.map((port, index) => {
    const named = Buffer.alloc(2);
    named.writeUInt16LE(port);
    send(2 * index, named);
    send(2 * index + 1, named);
    const stream = new Duplex({
      read: () => socket.resume(),
      write: (chunk: Buffer, _encoding, done) => send(2 * index, chunk, done),
    });
    const fail = (problem: unknown): void => send(2 * index + 1, Buffer.from(problemText(port, problem)));
    forward(stream, port, dial)
      .catch(fail)
      .finally(() => socket.close(1000));
    return stream;
  });
  socket.on('message', (data: Buffer) => {
    const number = data[0] ?? 0;
    const stream = number % 2 === 0 ? connections[number / 2] : undefined;
    if (stream?.push(data.subarray(1)) === false) socket.pause();
  });
  socket.on('close', () => connections.forEach((stream) => stream.push(null)));
}
