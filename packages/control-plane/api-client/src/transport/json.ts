/** Parses the JSON responses of the API server, and converts malformed responses and HTTP error responses to errors. */
import { ApiError, type KubeObject, type Status, statusCodes } from '@flotilla/api';
import { OperatingError, isRecord, parseExactJson } from '@flotilla/base';

const decoder = new TextDecoder();

/**
 * Parses a response body as JSON. An integer beyond 2^53 becomes a bigint.
 * @throws OperatingError `API_BAD_RESPONSE` if the body is not valid JSON
 */
export function parseJson(bytes: Uint8Array | string): unknown {
  try {
    return parseExactJson(typeof bytes === 'string' ? bytes : decoder.decode(bytes));
  } catch (cause) {
    throw badResponse('the body is not JSON', cause);
  }
}

/**
 * Checks that a value is an API object, and returns it with that type.
 * @throws OperatingError `API_BAD_RESPONSE` unless the value is an object with metadata
 */
export function asObject(value: unknown): KubeObject {
  if (!isRecord(value) || !isRecord(value['metadata'])) throw badResponse('an object without metadata');
  return value as unknown as KubeObject;
}

export function parseObject(bytes: Uint8Array | string): KubeObject {
  return asObject(parseJson(bytes));
}

export const asItIs = (object: KubeObject): KubeObject => object;

/** Returns the value as a Status if its kind is `Status`, and undefined otherwise. */
export function asStatus(value: unknown): Status | undefined {
  return isRecord(value) && value['kind'] === 'Status' ? (value as unknown as Status) : undefined;
}

/**
 * Converts an HTTP error response to an `ApiError`. If the body is not a Status, a Status is built from the HTTP status
 * code.
 */
export function responseToApiError(code: number, body: unknown, cause?: unknown): ApiError {
  const status = asStatus(body);
  if (status) return new ApiError(status, { cause });
  const [reason] = Object.entries(statusCodes).find(([, known]) => known === code) ?? ['InternalError'];
  const text = isRecord(body) ? body['message'] : body;
  const message = typeof text === 'string' && text !== '' ? text : `the server responded with status ${code}`;
  const failure = { kind: 'Status', apiVersion: 'v1', metadata: {}, status: 'Failure', message, reason, code };
  return new ApiError(failure, { cause });
}

export function badResponse(what: string, cause?: unknown): OperatingError {
  return new OperatingError('API_BAD_RESPONSE', `invalid response from the API server: ${what}`, { cause });
}
