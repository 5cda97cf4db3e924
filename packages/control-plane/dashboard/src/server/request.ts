/**
 * Sends requests to the API server that served the dashboard. The dashboard's code has no credentials; a proxy or the
 * browser adds them.
 */
import { parseExactJson } from '@flotilla/base/exact-json';

/** The error for a request that the API server rejected. Its message comes from the server. */
export class Rejection extends Error {
  /** The HTTP status code of the response. */
  readonly code: number;

  constructor(code: number, message: string) {
    super(message);
    this.code = code;
  }
}

/**
 * Returns the URL for an API path. The URL is relative to the page, because the dashboard is served at `dashboard/`
 * under the API server's root and a proxy may add a path prefix.
 */
export const serverUrl = (path: string): URL => new URL(`..${path}`, location.href);

/** The path below which the dashboard's proxy runs Flotilla's commands. */
export const answersPath = '/dashboard/answers/';

/** How long a response may take to begin. A write can wait for webhooks, and a command for the nodes. */
const patienceMs = (path: string, { method = 'GET' }: RequestInit): number =>
  method !== 'GET' || path === '/flotilla/status' || path.startsWith(answersPath) ? 60_000 : 10_000;

/**
 * Sends a request to the API server and returns the successful response.
 * @throws Rejection if the response has an error status
 * @throws TypeError if the server is unreachable, or DOMException if it does not answer in time
 */
export async function fetchFromServer(path: string, options: RequestInit = {}): Promise<Response> {
  const deadline = new AbortController();
  const timer = setTimeout(() => deadline.abort(), patienceMs(path, options));
  const signal = AbortSignal.any([deadline.signal, options.signal ?? []].flat());
  const response = await fetch(serverUrl(path), { ...options, signal }).finally(() => clearTimeout(timer));
  if (response.ok) return response;
  const isStatus = response.headers.get('content-type')?.includes('json') === true;
  const message = isStatus ? ((await response.json()) as { message: string }).message : await response.text();
  throw new Rejection(response.status, message);
}

export async function getJson<T>(
  path: string,
  signal: AbortSignal | null = null,
  accept = 'application/json',
): Promise<T> {
  return parseExactJson(await (await fetchFromServer(path, { signal, headers: { accept } })).text()) as T;
}

export function openSocket(path: string, protocols: string[] = []): WebSocket {
  return new WebSocket(serverUrl(path).href.replace(/^http/, 'ws'), protocols);
}

/** Resolves when the socket has closed. The signal closes it. */
export async function untilClosed(socket: WebSocket, signal: AbortSignal): Promise<void> {
  const close = (): void => socket.close();
  signal.addEventListener('abort', close);
  await new Promise((resolve) => socket.addEventListener('close', resolve));
  signal.removeEventListener('abort', close);
}

/** Returns a message for the user that describes why a request failed. */
export function describeRequestError(error: unknown): string {
  return error instanceof Rejection ? error.message : 'The API server is not responding.';
}

/**
 * Repeats the request of a log over plain HTTP, and throws its error. Browsers do not expose why a WebSocket was
 * rejected.
 */
export async function explainLogRefusal(path: string): Promise<never> {
  await fetchFromServer(`${path}&tailLines=0`);
  throw new Rejection(400, 'The server refused a websocket for a log.');
}
