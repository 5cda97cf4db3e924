/** One request to an API server, for the steps of a join that come before there is a client. */
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { request } from 'node:https';
import { OperatingError, isRecord, readBytes } from '@flotilla/base';
import { serverUnavailable } from '../retry.ts';

export interface HttpsCall {
  readonly url: string;
  /** The CA, as PEM. Undefined: the server is not verified, so the call must carry no secret. */
  readonly authority: string | undefined;
  /** A bearer token for a GET. */
  readonly token?: string;
  /** Makes it a POST. */
  readonly post?: { readonly token: string; readonly body: object };
  readonly signal: AbortSignal;
}

export interface HttpsResponse {
  readonly status: number;
  /** The server's clock, from the `Date` header. */
  readonly dateMs: number | undefined;
  /** Empty unless the response is a JSON object. */
  readonly body: Readonly<Record<string, unknown>>;
}

/** A kernel accepts a connection however slow its server is. */
const connectTimeoutMs = 10_000;
/** The same as for any other request to an API server. */
const responseTimeoutMs = 30_000;
const responseMaxBytes = 2 * 1024 * 1024;

/** @throws OperatingError `ETIMEDOUT` without a connection, `SERVER_UNAVAILABLE` without a response; the socket's error */
export async function httpsCall({ url, authority, token, post, signal }: HttpsCall): Promise<HttpsResponse> {
  const call = request(url, {
    agent: false,
    signal,
    timeout: connectTimeoutMs,
    ...(authority === undefined ? { rejectUnauthorized: false } : { ca: authority }),
    ...(token !== undefined && { headers: { authorization: `Bearer ${token}` } }),
    ...(post && {
      method: 'POST',
      headers: { authorization: `Bearer ${post.token}`, 'content-type': 'application/json' },
    }),
  });
  // This takes effect once the socket is connected.
  call.setTimeout(responseTimeoutMs);
  call.on('timeout', () =>
    call.destroy(
      call.socket?.connecting === false
        ? new OperatingError(serverUnavailable, `no response in ${responseTimeoutMs / 1_000} s`)
        : new OperatingError('ETIMEDOUT', `no connection in ${connectTimeoutMs / 1_000} s`),
    ),
  );
  call.end(post && JSON.stringify(post.body));
  const [response] = (await once(call, 'response')) as [IncomingMessage];
  call.on('error', (error) => response.destroy(error));
  const text = (await readBytes(response, responseMaxBytes)).toString();
  const body: unknown =
    response.headers['content-type']?.startsWith('application/json') === true ? JSON.parse(text) : {};
  const { date } = response.headers;
  return {
    status: response.statusCode ?? 0,
    dateMs: date === undefined ? undefined : Date.parse(date),
    body: isRecord(body) ? body : {},
  };
}
