/** Parses the API server's responses, and rejects those that are not objects. */
import { ApiError, type KubeObject, type Status, statusCodes } from '@flotilla/api';
import { OperatingError, isRecord } from '@flotilla/base';

const decoder = new TextDecoder();

/** @throws OperatingError code `API_BAD_RESPONSE` */
export function parseJson(bytes: Uint8Array | string): unknown {
  try {
    const value: unknown = JSON.parse(typeof bytes === 'string' ? bytes : decoder.decode(bytes));
    return value;
  } catch (cause) {
    throw badResponse('the body is not JSON', cause);
  }
}

/** @throws OperatingError code `API_BAD_RESPONSE` unless the value is an object with metadata. */
export function asObject(value: unknown): KubeObject {
  if (!isRecord(value) || !isRecord(value['metadata'])) throw badResponse('an object without metadata');
  return value as unknown as KubeObject;
}

export function parseObject(bytes: Uint8Array | string): KubeObject {
  return asObject(parseJson(bytes));
}

export const asItIs = (object: KubeObject): KubeObject => object;

/** A Status, if the value is one. */
export function asStatus(value: unknown): Status | undefined {
  return isRecord(value) && value['kind'] === 'Status' ? (value as unknown as Status) : undefined;
}

/** The error for a response with this HTTP status code, whether or not its body is a Status. */
export function responseToApiError(code: number, body: unknown, cause?: unknown): ApiError {
  const status = asStatus(body);
  if (status) return new ApiError(status, { cause });
  const [reason] = Object.entries(statusCodes).find(([, known]) => known === code) ?? ['InternalError'];
  const message = typeof body === 'string' && body !== '' ? body : `the server responded with status ${code}`;
  const failure = { kind: 'Status', apiVersion: 'v1', metadata: {}, status: 'Failure', message, reason, code };
  return new ApiError(failure, { cause });
}

export function badResponse(what: string, cause?: unknown): OperatingError {
  return new OperatingError('API_BAD_RESPONSE', `invalid response from the API server: ${what}`, { cause });
}
