/**
 * Forwards connections to a pod's ports for `kubectl port-forward`. Over SPDY, the client opens an error stream and a
 * data stream for each connection, and their headers name the port. Over plain WebSockets, as `@kubernetes/client-node`
 * uses them, each port in the query gets two channels.
 */
import { Duplex } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import type { WebSocket } from 'ws';
import { type Clock, type Timer, errorCodeOf, errorMessageOf } from '@flotilla/base';
import type { SpdySession, SpdyStream } from '@flotilla/wire/spdy';
import { sendOnChannel } from '@flotilla/wire';
import { streamCreationTimeoutMs } from './spdy-channels.ts';

/** Connects to a port of the pod. */
export type DialPort = (port: number) => Promise<Duplex>;

/** The first of the two streams of a forwarded connection, while it waits for the second to be opened. */
interface WaitingStream {
  readonly stream: SpdyStream;
  readonly timeout: Timer;
}

const typeOf = (stream: SpdyStream): string | undefined => stream.headers.get('streamtype');

/**
 * Ends a stream and discards its remaining input, because a stream closes only after the client's side has been read to
 * the end.
 */
const finish = (stream: SpdyStream): void => void stream.resume().end();

/**
 * Forwards a connection for each pair of error and data streams that the client opens. As in Kubernetes, the two
 * streams may arrive in either order, and any other stream is ended immediately.
 */
export async function forwardOverSpdy(session: SpdySession, dial: DialPort, clock: Clock): Promise<void> {
  /** The streams that are waiting for the second stream of their pair, keyed by request ID. */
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
      // Remove the entry when its stream closes. The session limits only open streams, so a client could otherwise fill
      // the map with streams that it resets.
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

/**
 * Connects to the port and copies data in both directions. Resolves, when both directions have ended, with any errors
 * that ended them. Rejects if the connection to the port fails.
 */
async function forward(stream: Duplex, port: number, dial: DialPort): Promise<readonly unknown[]> {
  const connection = await dial(port);
  const outcomes = await Promise.allSettled([pipeline(stream, connection), pipeline(connection, stream)]);
  return outcomes.flatMap((outcome): unknown[] => (outcome.status === 'rejected' ? [outcome.reason] : []));
}

function problemText(port: number, problem: unknown): string {
  return `an error occurred forwarding ${port}: ${errorMessageOf(problem)}`;
}

/**
 * Forwards the given ports over the channels of a WebSocket. The i-th port uses channel 2i for data and channel 2i + 1
 * for errors, and the first message on each channel is the port number. The WebSocket is closed when the last port's
 * connection has ended.
 */
export function forwardOverChannels(socket: WebSocket, ports: readonly number[], dial: DialPort): void {
  const send = (number: number, bytes: Buffer, done?: () => void): void => {
    if (socket.readyState === socket.OPEN) sendOnChannel(socket, number, bytes, done);
    else done?.();
  };
  /** The streams of the ports that are still being forwarded, keyed by the number of their data channel. */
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
        // Look for a dial error here too, because containerd reports a refused connection only after it has opened the
        // stream.
        const refusal = errors.find((error) => errorCodeOf(error) === 'DIAL_FAILED');
        if (refusal) fail(refusal);
      }, fail)
      .finally(() => {
        open.delete(2 * index);
        // Resume the WebSocket, which may have been paused because this port's data was not being read.
        socket.resume();
        if (open.size === 0) socket.close(1000);
      });
  }
  socket.on('message', (data: Buffer) => {
    if (open.get(data[0] ?? 0)?.push(data.subarray(1)) === false) socket.pause();
  });
  socket.on('close', () => open.forEach((stream) => stream.push(null)));
}
