/**
 * Connections to a pod's ports for `kubectl port-forward`: for each, the client opens a stream for errors and one for data, which name the
 * port. Over websockets without SPDY, as `@kubernetes/client-node` has it, each port of the query has two channels.
 */
import { Duplex } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import type { WebSocket } from 'ws';
import { type Clock, type Timer, errorCodeOf, errorMessageOf } from '@flotilla/base';
import type { SpdySession, SpdyStream } from '@flotilla/cri';
import { streamCreationTimeoutMs } from './spdy-channels.ts';

/** Connects to a port of the pod. */
export type DialPort = (port: number) => Promise<Duplex>;

/** The first stream of a connection, which waits for the second. */
interface WaitingStream {
  readonly stream: SpdyStream;
  readonly timeout: Timer;
}

const typeOf = (stream: SpdyStream): string | undefined => stream.headers.get('streamtype');

/** Ends a stream. It closes only when the client's end has been read too. */
const finish = (stream: SpdyStream): void => void stream.resume().end();

/** As in Kubernetes, the two streams of a connection may come in either order, and any other stream is ended at once. */
export async function forwardOverSpdy(session: SpdySession, dial: DialPort, clock: Clock): Promise<void> {
  /** Request id → its first stream. */
  const waiting = new Map<string, WaitingStream>();
  for await (const stream of session.streams) {
    if (stream.destroyed) continue;
    const type = typeOf(stream);
    const id = stream.headers.get('requestid') ?? stream.headers.get('port') ?? '';
    const first = waiting.get(id);
    if (type === 'error') stream.resume();
    if (type !== 'error' && type !== 'data') {
      finish(stream);
    } else if (!first) {
      const timeout = clock.after(streamCreationTimeoutMs, () => {
        waiting.delete(id);
        if (type === 'error') stream.write(`timed out waiting for the data stream of request ${id}`);
        finish(stream);
      });
      waiting.set(id, { stream, timeout });
      // The session limits only its open streams, so a client could otherwise fill the map with streams that it resets.
      stream.once('close', () => {
        timeout.cancel();
        if (waiting.get(id)?.stream === stream) waiting.delete(id);
      });
    } else if (typeOf(first.stream) === type) {
      finish(stream);
    } else {
      first.timeout.cancel();
      waiting.delete(id);
      forwardPair(
        type === 'data' ? { data: stream, error: first.stream } : { data: first.stream, error: stream },
        dial,
      );
    }
  }
}

function forwardPair({ data, error }: Readonly<Record<'data' | 'error', SpdyStream>>, dial: DialPort): void {
  const port = Number(data.headers.get('port'));
  const forwarding = isPort(port) ? forward(data, port, dial) : Promise.reject(new Error('invalid port'));
  forwarding
    .catch((problem: unknown) => error.write(problemText(port, problem)))
    .finally(() => [error, data].forEach(finish));
}

export function isPort(port: number): boolean {
  return Number.isInteger(port) && port > 0 && port <= 65_535;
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
