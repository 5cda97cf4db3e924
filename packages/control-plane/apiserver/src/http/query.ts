/**
 * Parses query parameters into typed request options. An invalid value results in a client error (BadRequest or
 * Invalid).
 */
import { durationMs } from '@flotilla/base';
import {
  type DeleteOptions,
  type FieldValidation,
  type IncludeObject,
  applyPatchType,
  badRequest,
  invalidField,
  invalidObject,
  queryFlag,
  unsupportedField,
  unsafeDeleteOption,
} from '@flotilla/api';
import { clampInteger } from '@flotilla/wire';
import type { Exchange } from './exchange.ts';
import type { ListOptions, WatchOptions } from '../registry/read-options.ts';

/** Parses an int64. A value beyond 2^53 is clamped, because Go clients send the largest one to mean "unlimited". */
function integer(query: URLSearchParams, name: string): number | undefined {
  const text = query.get(name);
  if (text === null || text === '') return undefined;
  if (/^-?\d+$/.test(text) && BigInt.asIntN(64, BigInt(text)) === BigInt(text)) return clampInteger(Number(text));
  throw badRequest(`the query parameter ${name} must be a whole number, not ${JSON.stringify(text)}`);
}

/**
 * Returns the `timeout` query parameter in milliseconds, or Infinity if it is absent or zero.
 * @throws ApiError BadRequest if it is not a valid duration.
 */
export function parseTimeoutMs(query: URLSearchParams): number {
  const text = query.get('timeout') ?? '';
  const timeoutMs = text === '' ? 0 : durationMs(text);
  if (timeoutMs === undefined)
    throw badRequest(`invalid timeout specified in the request URL - ${JSON.stringify(text)}`);
  return timeoutMs === 0 ? Infinity : timeoutMs;
}

export function isWatch(query: URLSearchParams): boolean {
  return queryFlag(query, 'watch') === true;
}

export function parseListOptions(query: URLSearchParams): ListOptions {
  return {
    resourceVersion: query.get('resourceVersion') ?? '',
    resourceVersionMatch: query.get('resourceVersionMatch') ?? '',
    labelSelector: query.get('labelSelector') ?? '',
    fieldSelector: query.get('fieldSelector') ?? '',
    limit: Math.max(0, integer(query, 'limit') ?? 0),
    continue: query.get('continue') ?? '',
    sendInitialEvents: queryFlag(query, 'sendInitialEvents'),
  };
}

/**
 * Parses the query parameters of a watch.
 * @param name the object name from the request path, which is added to the field selector. Empty for a collection.
 */
export function parseWatchOptions(query: URLSearchParams, name: string): WatchOptions {
  const { limit: _, continue: __, ...options } = parseListOptions(query);
  const selectors = [options.fieldSelector, name === '' ? '' : `metadata.name=${name.replaceAll(/[\\,=]/gu, '\\$&')}`];
  return {
    ...options,
    fieldSelector: selectors.filter((selector) => selector !== '').join(','),
    allowWatchBookmarks: queryFlag(query, 'allowWatchBookmarks') ?? false,
    timeoutSeconds: Math.max(0, integer(query, 'timeoutSeconds') ?? 0),
  };
}

export function parseIncludeObject(query: URLSearchParams): IncludeObject {
  const text = query.get('includeObject');
  return text === 'None' || text === 'Object' ? text : 'Metadata';
}

export function parseFieldValidation(text: string | null): FieldValidation {
  switch (text ?? '') {
    // `Warn` has been Kubernetes' default for `fieldValidation` since 1.27.
    case '':
    case 'Warn':
      return 'Warn';
    case 'Ignore':
      return 'Ignore';
    case 'Strict':
      return 'Strict';
    default:
      throw invalidObject({ group: 'meta.k8s.io', kind: 'CreateOptions' }, '', [
        unsupportedField('fieldValidation', text, ['', 'Ignore', 'Strict', 'Warn']),
      ]);
  }
}

const fieldManagerMaxLength = 128;

/**
 * Returns the field manager and the `force` flag of a write. The manager comes from the `fieldManager` query parameter,
 * or else from the user agent without its version. Server-side apply has no such fallback.
 * @throws ApiError Invalid if the manager is too long or contains unprintable characters.
 */
export function parseFieldManagement({ request, url }: Pick<Exchange, 'request' | 'url'>): {
  readonly fieldManager: string;
  readonly force: boolean;
} {
  const force = queryFlag(url.searchParams, 'force') === true;
  const given = url.searchParams.get('fieldManager') ?? '';
  if (given.length > fieldManagerMaxLength || !/^\P{C}*$/u.test(given)) {
    const detail = `must be printable characters, no more than ${fieldManagerMaxLength}`;
    throw invalidObject({ group: 'meta.k8s.io', kind: 'PatchOptions' }, '', [
      invalidField('fieldManager', given, detail),
    ]);
  }
  const isApply = request.headers['content-type']?.startsWith(applyPatchType) === true;
  if (given !== '' || isApply) return { fieldManager: given, force };
  const [client = ''] = (request.headers['user-agent'] ?? '').split('/');
  return { fieldManager: client.replaceAll(/\p{C}/gu, '').slice(0, fieldManagerMaxLength) || 'unknown', force };
}

/**
 * Returns true if the request has the `dryRun` query parameter.
 * @throws ApiError Invalid for any value other than `All`.
 */
export function parseDryRun(query: URLSearchParams): boolean {
  const values = query.getAll('dryRun');
  for (const value of values) {
    if (value === 'All') continue;
    const error = unsupportedField('dryRun', value, ['All']);
    throw invalidObject({ group: 'meta.k8s.io', kind: 'CreateOptions' }, '', [error]);
  }
  return values.length > 0;
}

/** Merges the delete options in the query with those in the request body. The body takes precedence. */
export function parseDeleteQuery(query: URLSearchParams, body: DeleteOptions): DeleteOptions {
  const gracePeriodSeconds = integer(query, 'gracePeriodSeconds');
  const propagationPolicy = query.get('propagationPolicy') ?? undefined;
  const orphanDependents = queryFlag(query, 'orphanDependents');
  const isUnsafe = queryFlag(query, unsafeDeleteOption);
  return {
    ...(isUnsafe !== undefined && { [unsafeDeleteOption]: isUnsafe }),
    ...(gracePeriodSeconds !== undefined && { gracePeriodSeconds }),
    ...(propagationPolicy !== undefined && { propagationPolicy }),
    ...(orphanDependents !== undefined && { orphanDependents }),
    ...body,
  };
}
