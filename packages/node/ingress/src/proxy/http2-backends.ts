/**
 * Forwards requests to pods over HTTP/2, with streams in both directions and the response's trailers, as gRPC needs. As
 * in nginx, a connection carries one request at a time. So a pod's limit on streams never makes one client wait for
 * another, and one client's resets cannot make the pod close a connection that others use.
 */
import { once } from 'node:events';
import type { IncomingHttpHeaders, OutgoingHttpHeaders, ServerResponse } from 'node:http';
import { type ClientHttp2Session, type ClientHttp2Stream, connect, constants } from 'node:http2';
import type { TLSSocket } from 'node:tls';
import {
  type Clock,
  type Logger,
  OperatingError,
  countInterimResponses,
  errorCodeOf,
  errorMessageOf,
} from '@flotilla/base';
import { responseHeaders } from './headers.ts';
import {
  type Forwarded,
  type Request,
  type Response,
  breakOff,
  endWithTrailers,
  hasBody,
  mayRepeat,
  sendBody,
  sendHeaders,
} from './messages.ts';
import { type ProxyTarget, connectToPod, maxIdleConnections, poolKeyOf, readBufferBytes } from './pod-connections.ts';

interface Exchange {
  readonly request: Request;
  readonly response: Response;
  readonly forwarded: Forwarded;
}

/**
 * After `retriable`, the request may go to another pod. After `failed`, the pod may have acted on it. `declined` means
 * that an HTTPS backend speaks only HTTP/1.1, and has not received the request.
 */
type Outcome = 'answered' | 'retriable' | 'failed' | 'declined' | 'too-large';

const bodyTooLarge = 'BODY_TOO_LARGE';

/** An HTTPS backend gets HTTP/1.1, except for gRPC calls, which exist only in HTTP/2. */
export function usesHttp2({ backendProtocol }: ProxyTarget, request: Request): boolean {
  if (backendProtocol === 'https') return /^application\/grpc(?:$|[+;])/u.test(request.headers['content-type'] ?? '');
  return backendProtocol === 'h2c' || backendProtocol === 'h2';
}

export function createHttp2Backends({ clock, logger }: { readonly clock: Clock; readonly logger: Logger }) {
  const sessions = createSessionPool(clock);
  return {
    /** Resolves once the response has begun, or the attempt has failed. */
    async forward(target: ProxyTarget, exchange: Exchange): Promise<Outcome> {
      const { request, response } = exchange;
      const clientLeft = new AbortController();
      const cancel = (): void => clientLeft.abort();
      response.once('close', cancel);
      const reused = sessions.takeIdle(target);
      let session = reused;
      try {
        const opened = (session ??= await sessions.open(target));
        if (!opened) return 'declined';
        const options = { endStream: !hasBody(request), signal: clientLeft.signal };
        const stream = opened.request(toHttp2Headers(exchange, target), options);
        stream.once('close', () => (stream.rstCode ? opened.destroy() : sessions.release(target, opened)));
        // A complete stream closes by itself, but may do so after the response. Canceling it would cost the connection.
        stream.once('end', () => stream.writableFinished && response.off('close', cancel));
        await relay(stream, exchange);
        return 'answered';
      } catch (error) {
        const pod = `${target.host}:${target.port}`;
        logger.debug('backend pod did not respond', { pod, reason: errorMessageOf(error) });
        response.off('close', cancel);
        session?.destroy();
        if (errorCodeOf(error) === bodyTooLarge) return 'too-large';
        return !session || (reused && mayRepeat(request)) ? 'retriable' : 'failed';
      }
    },
    close: sessions.close,
  };
}

function createSessionPool(clock: Clock) {
  const idle = new Map<string, ClientHttp2Session[]>();
  let isClosed = false;
  const isUsable = (session: ClientHttp2Session): boolean => !session.closed && !session.destroyed;
  return {
    takeIdle(target: ProxyTarget): ClientHttp2Session | undefined {
      const kept = idle.get(poolKeyOf(target)) ?? [];
      for (let session = kept.pop(); session; session = kept.pop()) if (isUsable(session)) return session;
      return undefined;
    },
    /** Resolves to undefined if an HTTPS backend does not choose HTTP/2. */
    async open(target: ProxyTarget): Promise<ClientHttp2Session | undefined> {
      const mayDecline = target.backendProtocol === 'https';
      const socket = await connectToPod(target, mayDecline ? ['h2', 'http/1.1'] : ['h2'], clock);
      if (mayDecline && (socket as TLSSocket).alpnProtocol !== 'h2') return void socket.destroy();
      const settings = { enablePush: false, initialWindowSize: readBufferBytes };
      const session = connect('http://pod', { createConnection: () => socket, settings });
      // Node only half-closes the connection, and a hostile pod might never close its side.
      socket.once('finish', () => socket.destroy());
      session.on('error', () => socket.destroy());
      session.once('close', () => {
        const key = poolKeyOf(target);
        const others = idle.get(key)?.filter(isUsable) ?? [];
        if (others.length > 0) idle.set(key, others);
        else idle.delete(key);
      });
      await once(session, 'connect');
      session.setLocalWindowSize(readBufferBytes);
      return session;
    },
    release(target: ProxyTarget, session: ClientHttp2Session): void {
      const kept = idle.get(poolKeyOf(target)) ?? [];
      if (isClosed || !isUsable(session) || kept.length >= maxIdleConnections) return session.destroy();
      kept.push(session);
      idle.set(poolKeyOf(target), kept);
    },
    close(): void {
      isClosed = true;
      for (const session of [...idle.values()].flat()) session.destroy();
    },
  };
}

function toHttp2Headers({ request, forwarded }: Exchange, { backendProtocol }: ProxyTarget): OutgoingHttpHeaders {
  const { method, path, client, headers: list } = forwarded;
  const scheme = backendProtocol === 'h2c' ? 'http' : 'https';
  const headers: OutgoingHttpHeaders = {
    ':method': method,
    ':scheme': scheme,
    ':authority': client.host,
    ':path': path,
  };
  for (let i = 0; i < list.length; i += 2) {
    const name = list[i] ?? '';
    if (name !== 'host' && name !== 'transfer-encoding') headers[name] = list[i + 1];
  }
  // gRPC servers take this header as proof that every proxy on the way passes trailers on.
  if (request.headers['te']?.includes('trailers')) headers['te'] = 'trailers';
  return headers;
}

/** Connects a stream to the client's request and response. Rejects if the stream ends without a response. */
function relay(stream: ClientHttp2Stream, exchange: Exchange): Promise<void> {
  const { request, response } = exchange;
  return new Promise((resolve, reject) => {
    const count = countInterimResponses();
    stream.on('headers', () => {
      const error = count();
      if (error) stream.destroy(error);
    });
    stream.on('error', reject);
    stream.once('close', () => {
      // A pod may answer before it has read the request's body. Discard the rest, so that the client can finish.
      request.unpipe(stream).resume();
      reject(new Error('the pod reset the stream'));
    });
    stream.once('response', (headers, flags) => {
      resolve();
      try {
        passBack(stream, { headers, isEnded: (flags & constants.NGHTTP2_FLAG_END_STREAM) !== 0 }, exchange);
      } catch {
        // Node throws for a status or a header that it cannot write.
        breakOff(response);
      }
    });
    const onTooLarge = (): void => void stream.destroy(new OperatingError(bodyTooLarge, 'the body is too large'));
    if (hasBody(request)) sendBody(request, stream, { maxBodyBytes: exchange.forwarded.maxBodyBytes, onTooLarge });
  });
}

function passBack(
  stream: ClientHttp2Stream,
  { headers, isEnded }: { readonly headers: IncomingHttpHeaders; readonly isEnded: boolean },
  { request, response }: Exchange,
): void {
  const status = Number(headers[':status']);
  // gRPC reports an early error in a single frame that is both headers and trailers, so it must stay a single frame.
  if (isEnded && 'stream' in response) {
    stream.resume();
    return response.stream.respond({ ...responseHeaders(status, headers), ':status': status }, { endStream: true });
  }
  (response as ServerResponse).writeHead(status, responseHeaders(status, headers));
  sendHeaders(response);
  let trailers: IncomingHttpHeaders = {};
  let missingBytes = request.method === 'HEAD' || status === 304 ? 0 : Number(headers['content-length'] ?? 0);
  stream.once('trailers', (received: IncomingHttpHeaders) => (trailers = received));
  stream.on('data', (chunk: Buffer) => (missingBytes -= chunk.length));
  stream.pipe(response, { end: false });
  // Node may emit `end` for a stream that was reset, too.
  const finish = (): void => {
    stream.off('end', finish).off('close', finish);
    if (stream.rstCode || !stream.readableEnded || missingBytes > 0) breakOff(response);
    else endWithTrailers(response, trailers);
  };
  stream.on('end', finish).on('close', finish);
}
