/**
 * Sends a single HTTPS request to an API server. It is used for the steps of a join that run before an API client can
 * be created.
 */
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { request } from 'node:https';
import { OperatingError, isRecord, readBytes } from '@flotilla/base';
import { apiServerName } from '@flotilla/cluster';
import { serverUnavailable } from '../retry.ts';

export interface HttpsCall {
  readonly url: string;
  /**
   * The CA certificate, as PEM. If undefined, the server is not verified, so the request must not contain any secret.
   */
  readonly authority: string | undefined;
  /** The bearer token for a GET request. */
  readonly token?: string;
  /** If set, the request is a POST with this bearer token and JSON body. */
  readonly post?: { readonly token: string; readonly body: object };
  readonly signal: AbortSignal;
}

export interface HttpsResponse {
  readonly status: number;
  /** The server's time from the `Date` header, in milliseconds since the epoch. */
  readonly dateMs: number | undefined;
  /** The address from which the request came, if the URL has asked a health endpoint for it. */
  readonly source?: string | undefined;
  /** The parsed response body. Empty unless the response is a JSON object. */
  readonly body: Readonly<Record<string, unknown>>;
}

/**
 * The timeout for the TCP connection. It can be short, because the kernel accepts connections even if the server
 * process is slow.
 */
const connectTimeoutMs = 10_000;
/** The timeout for the response, which is the same as for any other request to an API server. */
const responseTimeoutMs = 30_000;
const responseMaxBytes = 2 * 1024 * 1024;

/**
 * Sends one HTTPS request, and returns the response's status, date and JSON body.
 * @throws OperatingError `ETIMEDOUT` if the connection times out, or `SERVER_UNAVAILABLE` if the response times out
 * @throws the socket's error if the connection fails
 */
export async function httpsCall({ url, authority, token, post, signal }: HttpsCall): Promise<HttpsResponse> {
  const call = request(url, {
    agent: false,
    signal,
    timeout: connectTimeoutMs,
    ...(authority === undefined
      ? { rejectUnauthorized: false }
      : { ca: authority, ...(url.startsWith('https://[') && { servername: apiServerName }) }),
    ...(token !== undefined && { headers: { authorization: `Bearer ${token}` } }),
    ...(post && {
      method: 'POST',
      headers: { authorization: `Bearer ${post.token}`, 'content-type': 'application/json' },
    }),
  });
  // The response timeout replaces the connect timeout once the socket is connected.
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
  const { date, 'flotilla-source': source } = response.headers;
  return {
    status: response.statusCode ?? 0,
    dateMs: date === undefined ? undefined : Date.parse(date),
    ...(typeof source === 'string' && { source }),
    body: isRecord(body) ? body : {},
  };
}
