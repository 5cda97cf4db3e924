/** Reads a registry's responses, and says what a refusal means. */
import { OperatingError, errorCodeOf, isRecord, readBytes, recordsInList, stringOrEmpty } from '@flotilla/base';
import type { Dispatcher } from 'undici';
import { documentMaxBytes } from '../format/manifest.ts';

export type Response = Dispatcher.ResponseData;

const detailMaxLength = 300;

/**
 * Reads a whole response body, up to a size limit.
 * @throws OperatingError `IMAGE_PULL_FAILED` if the body exceeds the limit
 */
export function readAll(body: AsyncIterable<Buffer>, maxBytes = documentMaxBytes): Promise<Buffer> {
  const tooLarge = (): Error => new OperatingError('IMAGE_PULL_FAILED', 'the response of the registry is too large');
  return readBytes(body, maxBytes, tooLarge);
}

/** Reads a small JSON body. Returns undefined if it is not JSON. */
export async function readJsonBody({ body }: Response): Promise<unknown> {
  // A token is sent in a header, and no server accepts a larger one.
  const text = (await readAll(body, 256 * 1024)).toString();
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

export function firstHeader(header: string | string[] | undefined): string | undefined {
  return Array.isArray(header) ? header[0] : header;
}

/** Returns how long `Retry-After` asks the client to wait, or undefined if the response does not say. */
export function retryAfterMs({ statusCode, headers }: Response, nowMs: number): number | undefined {
  const value = firstHeader(headers['retry-after']);
  if (value === undefined || (statusCode !== 429 && statusCode !== 503)) return undefined;
  const waitMs = /^\d+$/.test(value) ? Number(value) * 1000 : Date.parse(value) - nowMs;
  return Number.isNaN(waitMs) ? undefined : Math.max(0, waitMs);
}

/** Consumes a refusal, and returns the server's own explanation as " (…)", or an empty string if it gives none. */
export async function readDetail(response: Response): Promise<string> {
  const [read] = await Promise.allSettled([readJsonBody(response)]);
  const answer = read.status === 'fulfilled' && isRecord(read.value) ? read.value : {};
  const detail = stringOrEmpty(recordsInList(answer['errors'])[0]?.['message'] ?? answer['details']);
  return detail === '' ? '' : ` (${detail.replace(/\p{Cc}/gu, ' ').slice(0, detailMaxLength)})`;
}

const accessDenied = 'REGISTRY_ACCESS_DENIED';

/** Returns the options that mark the error of a pull or push as a denial of access, if the status code is one. */
export function causeOfStatus(statusCode: number): { readonly cause?: OperatingError } {
  if (statusCode !== 401 && statusCode !== 403) return {};
  return { cause: new OperatingError(accessDenied, `the registry responded with status ${statusCode}`) };
}

export function isAccessDenied(error: unknown): boolean {
  return errorCodeOf(error) === accessDenied || (error instanceof Error && isAccessDenied(error.cause));
}

export function describeStatus(statusCode: number, { hasCredential }: { readonly hasCredential: boolean }): string {
  if (statusCode === 404) return 'not found';
  if (statusCode === 429)
    return 'too many requests: the rate limit of the registry was reached; log in, or try again later';
  if (statusCode !== 401 && statusCode !== 403) return `the registry responded with status ${statusCode}`;
  if (!hasCredential)
    return 'pull access denied, repository does not exist or may require authorization: give the pod an image pull secret, or run `docker login` for a command';
  return statusCode === 401
    ? 'pull access denied: the credential was rejected, or the repository does not exist'
    : 'pull access denied: the credential lacks permission';
}
