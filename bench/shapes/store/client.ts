/** A gRPC client that counts responses and does not decode them, so that it keeps up with a server on a shared machine. */
import { once } from 'node:events';
import http2 from 'node:http2';
import type { Method } from '@flotilla/wire';
import type { Teardown } from '#support/cluster.js';

type RequestOf<M extends Method> = Parameters<M['request']['encode']>[0];

export interface Call<M extends Method = Method> {
  readonly stream: http2.ClientHttp2Stream;
  /** Resolves with the bytes received, and the error message unless the status is OK. */
  readonly ended: Promise<{ readonly bytes: number; readonly error: string | undefined }>;
  send(request: RequestOf<M>): void;
}

export class Client {
  token: string | undefined;
  readonly #session: http2.ClientHttp2Session;

  constructor(scope: Teardown, endpoint: string) {
    const session = http2.connect(`http://${endpoint}`, { maxSessionMemory: 2000, peerMaxConcurrentStreams: 100_000 });
    // Its calls report a lost connection.
    session.on('error', () => session.destroy());
    session.once('connect', () => session.setLocalWindowSize(2 ** 28));
    scope.teardown(() => session.destroy());
    this.#session = session;
  }

  /** Opens a call. Unless `onMessage` is given, nothing is read until its stream is resumed. */
  open<M extends Method>(method: M, onMessage?: (message: Buffer) => void): Call<M> {
    const headers = { ':method': 'POST', ':path': method.path, 'content-type': 'application/grpc', te: 'trailers' };
    const stream = this.#session.request({ ...headers, ...(this.token !== undefined && { token: this.token }) });
    let bytes = 0;
    let error: string | undefined = 'the call ended without a status';
    const takeStatus = ({ 'grpc-status': status, 'grpc-message': text }: http2.IncomingHttpHeaders): void => {
      if (status !== undefined) error = status === '0' ? undefined : decodeURIComponent(String(text));
    };
    const split = onMessage && splitMessages(onMessage);
    stream.pause().on('response', takeStatus).on('trailers', takeStatus);
    stream.on('error', ({ message }: Error) => (error = message));
    stream.on('data', (chunk: Buffer) => {
      bytes += chunk.length;
      split?.(chunk);
    });
    if (onMessage) stream.resume();
    return {
      stream,
      ended: new Promise((resolve) => stream.once('close', () => resolve({ bytes, error }))),
      send(request) {
        const message = method.request.encode(request);
        const head = Buffer.alloc(5);
        head.writeUInt32BE(message.length, 1);
        stream.write(Buffer.concat([head, message]));
      },
    };
  }

  /** Sends one request, and leaves the response unread. */
  start<M extends Method>(method: M, request: RequestOf<M>, onMessage?: (message: Buffer) => void): Call<M> {
    const call = this.open(method, onMessage);
    call.send(request);
    call.stream.end();
    return call;
  }

  /** Returns the size of the response. */
  async count<M extends Method>(method: M, request: RequestOf<M>): Promise<number> {
    const { stream, ended } = this.start(method, request);
    stream.resume();
    const { bytes, error } = await ended;
    if (error !== undefined) throw new Error(`${method.path}: ${error}`);
    return bytes;
  }

  async call<M extends Method>(method: M, request: RequestOf<M>): Promise<ReturnType<M['response']['decode']>> {
    let response: Buffer = Buffer.alloc(0);
    const { error } = await this.start(method, request, (message) => (response = message)).ended;
    if (error !== undefined) throw new Error(`${method.path}: ${error}`);
    return method.response.decode(response) as ReturnType<M['response']['decode']>;
  }

  async connected(): Promise<void> {
    if (this.#session.connecting) await once(this.#session, 'connect');
  }
}

function splitMessages(onMessage: (message: Buffer) => void): (chunk: Buffer) => void {
  let chunks: Buffer[] = [];
  let length = 0;
  let wanted = 5;
  return (chunk) => {
    chunks.push(chunk);
    if ((length += chunk.length) < wanted) return;
    let rest = Buffer.concat(chunks);
    for (; rest.length >= (wanted = rest.length < 5 ? 5 : 5 + rest.readUInt32BE(1)); rest = rest.subarray(wanted)) {
      onMessage(rest.subarray(5, wanted));
    }
    chunks = [rest];
    length = rest.length;
  };
}

/** Runs `count` calls, `width` at a time. */
export async function inParallel(
  count: number,
  width: number,
  call: (index: number) => Promise<unknown>,
): Promise<void> {
  let next = 0;
  const work = async (): Promise<void> => {
    while (next < count) await call(next++);
  };
  await Promise.all(Array.from({ length: Math.min(width, count) }, work));
}

export const describeBytes = (bytes: number): string => `${(bytes / 2 ** 20).toFixed(1)} MiB`;
