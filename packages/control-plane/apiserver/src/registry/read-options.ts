/** Defines the options of lists and watches, and rejects invalid combinations of them. */
import {
  ApiError,
  type FieldError,
  badRequest,
  forbiddenField,
  invalidField,
  invalidObject,
  unsupportedField,
} from '@flotilla/api';

export interface ReadOptions {
  /** The requested resourceVersion. Empty means the most recent state, and `0` means any state that the cache has. */
  readonly resourceVersion: string;
  readonly resourceVersionMatch: string;
  readonly labelSelector: string;
  readonly fieldSelector: string;
}

export interface ListOptions extends ReadOptions {
  /** Maximum number of objects in a page. 0 means no limit. */
  readonly limit: number;
  readonly continue: string;
  readonly sendInitialEvents: boolean | undefined;
}

/** The options of a consistent list of all objects, without selectors or paging. */
export const everything: ListOptions = {
  resourceVersion: '',
  resourceVersionMatch: '',
  labelSelector: '',
  fieldSelector: '',
  limit: 0,
  continue: '',
  sendInitialEvents: undefined,
};

export interface WatchOptions extends ReadOptions {
  readonly allowWatchBookmarks: boolean;
  /**
   * If true, a bookmark is sent as soon as the watch has caught up, and again whenever the watch's user wins an
   * election.
   */
  readonly bookmarksAtOnce?: boolean;
  /** If true, stored values that cannot be decoded are omitted. Default: they make the watch fail. */
  readonly skipsUnreadable?: boolean;
  readonly sendInitialEvents: boolean | undefined;
  /** The duration after which the watch ends. 0 lets the server choose. */
  readonly timeoutSeconds: number;
}

function invalidOptions(errors: readonly FieldError[]): ApiError {
  return invalidObject({ group: 'meta.k8s.io', kind: 'ListOptions' }, '', errors);
}

/**
 * Parses a resourceVersion into a store revision. Returns undefined for the empty string.
 * @throws ApiError Invalid if it is not a decimal number.
 */
export function parseResourceVersion(text: string): number | undefined {
  if (text === '') return undefined;
  const revision = Number(text);
  if (/^\d+$/.test(text) && Number.isSafeInteger(revision)) return revision;
  throw invalidOptions([invalidField('resourceVersion', text, 'must be a decimal number')]);
}

/**
 * Validates the combination of list options.
 * @throws ApiError Invalid or BadRequest if the options conflict.
 */
export function checkListOptions(options: ListOptions): void {
  const { resourceVersion, resourceVersionMatch: match, sendInitialEvents } = options;
  const errors: FieldError[] = [];
  if (sendInitialEvents !== undefined) {
    errors.push(forbiddenField('sendInitialEvents', 'sendInitialEvents is forbidden for list'));
  }
  if (match !== '') {
    const forbid = (detail: string): unknown => errors.push(forbiddenField('resourceVersionMatch', detail));
    if (options.continue !== '') forbid('resourceVersionMatch is forbidden when continue is provided');
    if (resourceVersion === '') forbid('resourceVersionMatch is forbidden unless resourceVersion is provided');
    if (match !== 'Exact' && match !== 'NotOlderThan') {
      errors.push(unsupportedField('resourceVersionMatch', match, ['Exact', 'NotOlderThan']));
    }
    if (match === 'Exact' && resourceVersion === '0') {
      forbid('resourceVersionMatch "Exact" is forbidden for resourceVersion "0"');
    }
  }
  if (errors.length > 0) throw invalidOptions(errors);
  if (options.continue !== '' && resourceVersion !== '' && resourceVersion !== '0') {
    throw badRequest('specifying resource version is not allowed when using continue');
  }
}

/**
 * Validates the combination of watch options.
 * @throws ApiError Invalid if the options conflict.
 */
export function checkWatchOptions({ resourceVersionMatch: match, sendInitialEvents }: WatchOptions): void {
  const errors: FieldError[] = [];
  if (sendInitialEvents === undefined && match !== '') {
    const detail = 'resourceVersionMatch is forbidden for watch unless sendInitialEvents is provided';
    errors.push(forbiddenField('resourceVersionMatch', detail));
  }
  if (sendInitialEvents !== undefined && match === '') {
    const detail = 'sendInitialEvents requires setting resourceVersionMatch to NotOlderThan';
    errors.push(forbiddenField('resourceVersionMatch', detail));
  }
  if (match !== '' && match !== 'NotOlderThan')
    errors.push(unsupportedField('resourceVersionMatch', match, ['NotOlderThan']));
  if (errors.length > 0) throw invalidOptions(errors);
}
