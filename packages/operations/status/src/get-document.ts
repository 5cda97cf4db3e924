/**
 * Reads JSON documents from an API server's non-resource paths, and from kubelets through the API server's node proxy.
 */
import { type StatusReport, statusPath } from '@flotilla/api';
import { type RestConnection, openRestConnection } from '@flotilla/api-client/rest';
import { OperatingError, isRecord, readBytes, stringOrEmpty } from '@flotilla/base';
import { type CheckContext } from './checks.ts';

export type Document =
  | { readonly type: 'found'; readonly value: unknown }
  /** `absent`: the server does not serve the path (404). `forbidden`: this client may not read it (403). */
  | { readonly type: 'absent' | 'forbidden' };

/**
 * Fetches and parses the JSON document at `path`.
 * @throws OperatingError `API_UNREACHABLE` if the server cannot be reached, or `DOCUMENT_UNREADABLE` for an error
 *   status other than 403 and 404
 * @throws SyntaxError if the body is not valid JSON
 */
export async function getDocument(
  connection: RestConnection,
  path: string,
  { signal, maxBytes = 16 << 20 }: { readonly signal: AbortSignal; readonly maxBytes?: number },
): Promise<Document> {
  const response = await connection.send({ method: 'GET', path, signal });
  const text = (await readBytes(response, maxBytes)).toString();
  if (response.statusCode === 200) return { type: 'found', value: JSON.parse(text) };
  if (response.statusCode === 404) return { type: 'absent' };
  if (response.statusCode === 403) return { type: 'forbidden' };
  const status: unknown = response.headers['content-type']?.includes('json') === true ? JSON.parse(text) : undefined;
  const message =
    (isRecord(status) ? stringOrEmpty(status['message']) : text.trim()) || `status ${response.statusCode}`;
  throw new OperatingError('DOCUMENT_UNREADABLE', message);
}

export async function withConnection<T>(
  access: CheckContext['access'],
  use: (connection: RestConnection) => Promise<T>,
): Promise<T> {
  const connection = openRestConnection({ ...access, userAgent: 'flotilla' });
  return await use(connection).finally(() => connection.close());
}

/**
 * Asks an API server to run the health checks and returns its report. This needs only the `get` permission on
 * `/flotilla/status`. Throws the same errors as `getDocument`.
 * @returns undefined if the server does not serve that path, or denies this client access to it
 */
export async function fetchStatus(
  access: CheckContext['access'],
  signal: AbortSignal,
): Promise<StatusReport | undefined> {
  const document = await withConnection(access, (connection) => getDocument(connection, statusPath, { signal }));
  return document.type === 'found' ? (document.value as StatusReport) : undefined;
}
