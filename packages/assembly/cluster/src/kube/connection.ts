/**
 * Requests by path, for features that the typed client lacks: tables, short names, log streams. They use the REST
 * connection of `@flotilla/api-client`. This file adds JSON, and readable errors.
 */
import type { IncomingMessage } from 'node:http';
import { type ApiClientOptions, loadKubeconfig } from '@flotilla/api-client';
import { type RestRequest, openRestConnection, readText } from '@flotilla/api-client/rest';
import { OperatingError, errorMessageOf, isRecord, stringOrEmpty } from '@flotilla/base';

export interface KubeRequest extends Pick<RestRequest, 'method' | 'path' | 'signal'> {
  readonly accept?: string;
  readonly body?: { readonly type: string; readonly value: unknown };
}

export interface KubeResponse {
  readonly status: number;
  readonly body: unknown;
}

export interface KubeConnection {
  /** Returns the response, whatever its status. @throws OperatingError `API_UNREACHABLE` */
  send(request: KubeRequest): Promise<KubeResponse>;
  /** Streams the response's body. @throws OperatingError from `statusError` if the status is not 200 */
  stream(request: KubeRequest): Promise<IncomingMessage>;
  close(): void;
}

export async function openKubeConnection(kubeconfig: string): Promise<KubeConnection> {
  return connectionTo(await loadKubeconfig(kubeconfig));
}

export function connectionTo(access: Pick<ApiClientOptions, 'server' | 'tls' | 'token'>): KubeConnection {
  const rest = openRestConnection({ ...access, userAgent: 'flotilla' });
  const open = ({ accept = 'application/json', body, ...request }: KubeRequest): Promise<IncomingMessage> =>
    rest
      .send({ ...request, headers: { accept }, body: body && { type: body.type, text: JSON.stringify(body.value) } })
      .catch((cause: unknown) => {
        throw new OperatingError('API_UNREACHABLE', `${errorMessageOf(cause)}. Is the cluster up?`, { cause });
      });
  const answerOf = async (response: IncomingMessage): Promise<KubeResponse> => ({
    status: response.statusCode ?? 0,
    body: parseBody(await readText(rest.server, response)),
  });
  return {
    send: async (request) => answerOf(await open(request)),
    async stream(request) {
      const response = await open(request);
      if (response.statusCode === 200) return response;
      throw statusError(await answerOf(response));
    },
    close: () => rest.close(),
  };
}

/** The body of a successful response. @throws OperatingError with the server's own message */
export function bodyOrThrow(answer: KubeResponse): unknown {
  if (answer.status >= 200 && answer.status < 300) return answer.body;
  throw statusError(answer);
}

/** Its code is the Status' reason, such as `NotFound`. */
function statusError({ status, body }: KubeResponse): OperatingError {
  const { reason, message } = isRecord(body) ? body : {};
  const text = stringOrEmpty(message);
  // The message of a server error may be as bare as "connection timed out".
  const parts = [status >= 500 || text === '' ? `the API server answered ${status}` : '', text];
  return new OperatingError(stringOrEmpty(reason) || `HTTP_${status}`, parts.filter((part) => part !== '').join(': '));
}

function parseBody(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch (error) {
    // A proxy in between may answer with text of its own.
    if (error instanceof SyntaxError) return { message: text.trim() };
    throw error;
  }
}
