/**
 * Sends API requests by URL path, for features that the typed client lacks: tables, short names and log streams. It
 * wraps the REST connection of `@flotilla/api-client`, and adds JSON encoding and readable errors.
 */
import type { IncomingMessage } from 'node:http';
import { loadKubeconfig } from '@flotilla/base/kubeconfig';
import type { ApiClientOptions } from './client.ts';
import { type RestRequest, openRestConnection, readText } from '../transport/rest-connection.ts';
import { OperatingError, errorMessageOf, isRecord, stringOrEmpty, parseExactJson } from '@flotilla/base';
import { checkedJson } from '../transport/large-integers.ts';

export interface KubeRequest extends Pick<RestRequest, 'method' | 'path' | 'signal'> {
  readonly accept?: string;
  readonly body?: { readonly type: string; readonly value: unknown };
}

export interface KubeResponse {
  readonly status: number;
  readonly body: unknown;
}

export interface KubeConnection {
  /**
   * Sends a request and returns the response, regardless of its status code.
   * @throws OperatingError `API_UNREACHABLE` if the API server cannot be reached
   */
  send(request: KubeRequest): Promise<KubeResponse>;
  /**
   * Sends a request and returns the response body as a stream.
   * @throws OperatingError from `statusError` if the status is not 200
   */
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
      .send({ ...request, headers: { accept }, body: body && { type: body.type, text: checkedJson(body.value) } })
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

/**
 * Returns the body of a successful response.
 * @throws OperatingError with the server's message if the status is not 2xx
 */
export function bodyOrThrow(answer: KubeResponse): unknown {
  if (answer.status >= 200 && answer.status < 300) return answer.body;
  throw statusError(answer);
}

/**
 * Converts an error response to an OperatingError whose code is the `reason` of the Kubernetes Status, such as
 * `NotFound`.
 */
function statusError({ status, body }: KubeResponse): OperatingError {
  const { reason, message } = isRecord(body) ? body : {};
  const text = stringOrEmpty(message);
  // Add the status code for a 5xx response, because its message can be as uninformative as "connection timed out".
  const parts = [status >= 500 || text === '' ? `the API server answered ${status}` : '', text];
  return new OperatingError(stringOrEmpty(reason) || `HTTP_${status}`, parts.filter((part) => part !== '').join(': '));
}

function parseBody(text: string): unknown {
  try {
    return parseExactJson(text);
  } catch (error) {
    // A proxy in front of the API server may respond with plain text instead of JSON.
    if (error instanceof SyntaxError) return { message: text.trim() };
    throw error;
  }
}
