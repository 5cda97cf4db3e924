/** Reads the documents of an API server that are no resources, and those of kubelets through it. */
import { type Finding, type StatusReport, statusPath } from '@flotilla/api';
import { type RestConnection, openRestConnection } from '@flotilla/api-client/rest';
import { OperatingError, isRecord, readBytes, stringOrEmpty } from '@flotilla/base';
import type { AdminClients } from '../manager/component.ts';

export type Document =
  | { readonly type: 'found'; readonly value: unknown }
  /** The server does not serve the path, or not to this client. */
  | { readonly type: 'absent' | 'forbidden' };

/** @throws OperatingError `API_UNREACHABLE`, `DOCUMENT_UNREADABLE`; SyntaxError */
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
  access: AdminClients['access'],
  use: (connection: RestConnection) => Promise<T>,
): Promise<T> {
  const connection = openRestConnection({ ...access, userAgent: 'flotilla' });
  return await use(connection).finally(() => connection.close());
}

/**
 * Lets an API server check the cluster, which needs no right but `get` on `/flotilla/status`.
 * @returns undefined if the server does not do that, or not for this client
 * @throws what `getDocument` throws
 */
export async function fetchFindings(
  access: AdminClients['access'],
  signal: AbortSignal,
): Promise<readonly Finding[] | undefined> {
  const document = await withConnection(access, (connection) => getDocument(connection, statusPath, { signal }));
  return document.type === 'found' ? (document.value as StatusReport).findings : undefined;
}
