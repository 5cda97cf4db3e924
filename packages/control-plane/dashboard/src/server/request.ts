/** Requests to the API server that served this page. The page holds no credential: a proxy or the browser adds it. */

/** The server refused a request. The message is the server's own. */
export class Rejection extends Error {
  /** The HTTP status. */
  readonly code: number;

  constructor(code: number, message: string) {
    super(message);
    this.code = code;
  }
}

/** The page lies at `dashboard/` below the server's root, and a proxy may put a prefix before both. */
export const serverUrl = (path: string): URL => new URL(`..${path}`, location.href);

/** @throws Rejection; TypeError where the server can't be reached. */
export async function fetchFromServer(path: string, options: RequestInit = {}): Promise<Response> {
  const response = await fetch(serverUrl(path), options);
  if (response.ok) return response;
  const isStatus = response.headers.get('content-type')?.includes('json') === true;
  const message = isStatus ? ((await response.json()) as { message: string }).message : await response.text();
  throw new Rejection(response.status, message);
}

export async function getJson<T>(path: string, signal: AbortSignal, accept = 'application/json'): Promise<T> {
  return (await (await fetchFromServer(path, { signal, headers: { accept } })).json()) as T;
}

export function openSocket(path: string, protocols: string[] = []): WebSocket {
  return new WebSocket(serverUrl(path).href.replace(/^http/, 'ws'), protocols);
}

/** A sentence for the user about a failed request. */
export function describeRequestError(error: unknown): string {
  return error instanceof Rejection ? error.message : 'The API server is not responding.';
}
