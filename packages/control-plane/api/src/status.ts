/**
 * Constructors for API errors. An `ApiError` carries the `Status` object that is sent to the client, over any
 * transport. The messages are copied from `api/errors` in apimachinery, because kubectl prints them and clients match
 * on them.
 */
import type { Status, StatusDetails } from './object.ts';
import { errorMessageOf } from '@flotilla/base';
import { errorsToTell, fieldErrorText, toldLengthMax, type FieldError } from './field-error.ts';

/**
 * The HTTP status code of each Status reason, from `meta/v1/types.go` in apimachinery. `LeaderFenced` is specific to
 * Flotilla.
 */
export const statusCodes = {
  Unauthorized: 401,
  Forbidden: 403,
  NotFound: 404,
  MethodNotAllowed: 405,
  NotAcceptable: 406,
  AlreadyExists: 409,
  Conflict: 409,
  LeaderFenced: 409,
  Gone: 410,
  Expired: 410,
  RequestEntityTooLarge: 413,
  UnsupportedMediaType: 415,
  Invalid: 422,
  TooManyRequests: 429,
  BadRequest: 400,
  InternalError: 500,
  ServerTimeout: 500,
  ServiceUnavailable: 503,
  Timeout: 504,
} as const;

export type StatusReason = keyof typeof statusCodes;

/** The Status cause types of Kubernetes other than field errors. */
type CauseReason =
  | 'ResourceVersionTooLarge'
  | 'NamespaceTerminating'
  | 'DisruptionBudget'
  | 'FieldManagerConflict'
  | 'UnexpectedServerResponse';

const detailMaxLength = 4 * 1024;

/** Removes the middle of each long string of an object, because a message gives its reason after the quoted value. */
function shortenStrings<T extends object>(object: T, maxLength: number): T {
  const shorten = (value: unknown): unknown =>
    typeof value === 'string' && value.length > maxLength
      ? `${value.slice(0, maxLength / 2)}…${value.slice(1 - maxLength / 2)}`
      : value;
  return Object.fromEntries(Object.entries(object).map(([key, value]) => [key, shorten(value)])) as T;
}

/** Limits the size of a Status, whose texts may each quote a whole request. */
function boundStatus(status: Status): Status {
  const bounded = shortenStrings(status, toldLengthMax);
  if (!status.details) return bounded;
  const details = shortenStrings(status.details, detailMaxLength);
  if (!details.causes?.length) return { ...bounded, details };
  const causes = [];
  let length = 0;
  for (const cause of details.causes) {
    causes.push(shortenStrings({ ...cause }, detailMaxLength));
    length += JSON.stringify(causes.at(-1)).length;
    if (length > toldLengthMax) break;
  }
  return { ...bounded, details: { ...details, causes } };
}

/** An error with a Status. Its message and its list of causes are each cut to 256 KiB, and a cause to 4 KiB. */
export class ApiError extends Error {
  readonly status: Status;

  constructor(status: Status, options?: ErrorOptions) {
    const bounded = boundStatus(status);
    super(bounded.message ?? 'unknown', options);
    this.name = 'ApiError';
    this.status = bounded;
  }

  /** The reason in the Status, or the empty string if a remote server sent none. */
  get reason(): string {
    return this.status.reason ?? '';
  }

  get code(): number {
    return this.status.code ?? 500;
  }
}

/** Returns true if a caught value is an `ApiError` with the given reason. */
export function isReason(error: unknown, reason: StatusReason): error is ApiError {
  return error instanceof ApiError && error.reason === reason;
}

/**
 * Returns true if a write failed because the object was modified or recreated, so the caller should read it again and
 * retry. This includes the Invalid error for a patch with an outdated UID, but not `LeaderFenced`.
 */
export function isConflict(error: unknown): error is ApiError {
  if (!(error instanceof ApiError)) return false;
  const { causes = [] } = error.status.details ?? {};
  return error.reason === 'Conflict' || causes.some(({ field }) => field === 'metadata.uid');
}

/** The subject of an error: the group and resource of the URL, e.g. `{ group: 'apps', resource: 'deployments' }`. */
export interface GroupResource {
  readonly group: string;
  readonly resource: string;
}

interface Failure {
  readonly reason: StatusReason;
  readonly message: string;
  readonly details?: StatusDetails;
}

function failure({ reason, message, details }: Failure, cause?: unknown): ApiError {
  const status: Status = {
    kind: 'Status',
    apiVersion: 'v1',
    metadata: {},
    status: 'Failure',
    message,
    reason,
    ...(details && { details }),
    code: statusCodes[reason],
  };
  return new ApiError(status, cause === undefined ? undefined : { cause });
}

/** Formats a resource with its group, such as `deployments.apps`, or `pods` for the core group. */
function qualified({ group, resource }: GroupResource): string {
  return group === '' ? resource : `${resource}.${group}`;
}

function about({ group, resource }: GroupResource, name: string): StatusDetails {
  return { name, ...(group !== '' && { group }), kind: resource };
}

export function notFound(resource: GroupResource, name: string): ApiError {
  return failure({
    reason: 'NotFound',
    message: `${qualified(resource)} ${JSON.stringify(name)} not found`,
    details: about(resource, name),
  });
}

/** Returns the NotFound error for a URL that matches no resource. */
export function unknownResource(): ApiError {
  return failure({ reason: 'NotFound', message: 'the server could not find the requested resource', details: {} });
}

export function alreadyExists(resource: GroupResource, name: string): ApiError {
  const message = `${qualified(resource)} ${JSON.stringify(name)} already exists`;
  return failure({ reason: 'AlreadyExists', message, details: about(resource, name) });
}

/** Returns the error for a create with `generateName` after eight generated names in a row already existed. */
export function generateNameConflict(resource: GroupResource, name: string): ApiError {
  const message = `${qualified(resource)} ${JSON.stringify(name)} already exists, the server was not able to generate a unique name for the object`;
  return failure({ reason: 'AlreadyExists', message, details: { ...about(resource, name), retryAfterSeconds: 1 } });
}

export const objectModified =
  'the object has been modified; please apply your changes to the latest version and try again';

export function conflict(resource: GroupResource, name: string, detail: string = objectModified): ApiError {
  const message = `Operation cannot be fulfilled on ${qualified(resource)} ${JSON.stringify(name)}: ${detail}`;
  return failure({ reason: 'Conflict', message, details: about(resource, name) });
}

export interface FieldConflict {
  /** The conflicting field manager as shown in the message, such as `"kubectl-edit" using apps/v1`. */
  readonly manager: string;
  /** The path of the conflicting field, such as `.spec.replicas`. */
  readonly field: string;
}

/**
 * Returns the Conflict error for a server-side apply that would change fields owned by other field managers.
 * @param count the total number of conflicts, including those left out of `conflicts`.
 */
export function applyConflict(conflicts: readonly FieldConflict[], count = conflicts.length): ApiError {
  const [first] = conflicts;
  const byManager = new Map<string, string[]>();
  for (const { manager, field } of conflicts) {
    const fields = byManager.get(manager) ?? [];
    fields.push(field);
    byManager.set(manager, fields);
  }
  const listed = [...byManager]
    .toSorted(([a], [b]) => (a < b ? -1 : 1))
    .flatMap(([manager, fields]) => {
      return [`conflicts with ${manager}:`, ...fields.map((field) => `- ${field}`)];
    });
  if (count > conflicts.length) listed.push(`and ${count - conflicts.length} more`);
  const message =
    first && count === 1
      ? `Apply failed with 1 conflict: conflict with ${first.manager}: ${first.field}`
      : `Apply failed with ${count} conflicts: ${listed.join('\n')}`;
  const causes = conflicts.map(({ manager, field }) => {
    return { reason: 'FieldManagerConflict' satisfies CauseReason, message: `conflict with ${manager}`, field };
  });
  return failure({ reason: 'Conflict', message, details: { causes } });
}

/**
 * Returns the error for a write by a client that has lost its leader election. The client must stop acting as leader
 * and must not retry.
 */
export function leaderFenced(resource: GroupResource, name: string, election: string): ApiError {
  const message = `Operation cannot be fulfilled on ${qualified(resource)} ${JSON.stringify(name)}: the writer no longer leads the election ${JSON.stringify(election)}`;
  return failure({ reason: 'LeaderFenced', message, details: about(resource, name) });
}

/**
 * Returns the Invalid error for an object that failed validation. `group` and `kind` appear in the message, as in
 * `Deployment.apps "web" is invalid: …`.
 */
export function invalidObject(
  { group, kind }: { readonly group: string; readonly kind: string },
  name: string,
  errors: readonly FieldError[],
): ApiError {
  const { told, remark } = errorsToTell(errors);
  const texts = [...new Set(told.map(fieldErrorText)), ...remark];
  const summary = texts.length === 1 ? (texts[0] ?? '') : `[${texts.join(', ')}]`;
  return failure({
    reason: 'Invalid',
    message: `${group === '' ? kind : `${kind}.${group}`} ${JSON.stringify(name)} is invalid: ${summary}`,
    details: {
      name,
      ...(group !== '' && { group }),
      kind,
      causes: told.map(({ type, field, message }) => ({ reason: type, message, field })),
    },
  });
}

/**
 * Returns the 422 error for a well-formed request that cannot be processed, such as a JSON patch whose `test` operation
 * fails.
 */
export function unprocessable(detail: string): ApiError {
  return failure({
    reason: 'Invalid',
    message: 'the server rejected our request due to an error in our request',
    details: { causes: [{ reason: 'UnexpectedServerResponse', message: detail }] },
  });
}

export function badRequest(message: string, cause?: unknown): ApiError {
  return failure({ reason: 'BadRequest', message }, cause);
}

export function forbidden(
  resource: GroupResource,
  name: string,
  detail: string,
  causes?: StatusDetails['causes'],
): ApiError {
  const message =
    name === ''
      ? `${qualified(resource)} is forbidden: ${detail}`
      : `${qualified(resource)} ${JSON.stringify(name)} is forbidden: ${detail}`;
  return failure({ reason: 'Forbidden', message, details: { ...about(resource, name), ...(causes && { causes }) } });
}

export function unauthorized(message = 'Unauthorized'): ApiError {
  return failure({ reason: 'Unauthorized', message });
}

export function methodNotAllowed(resource: GroupResource, action: string): ApiError {
  const message = `${action} is not supported on resources of kind ${JSON.stringify(qualified(resource))}`;
  return failure({ reason: 'MethodNotAllowed', message, details: { ...about(resource, ''), name: undefined } });
}

export function notAcceptable(accepted: readonly string[]): ApiError {
  return failure({
    reason: 'NotAcceptable',
    message: `only the following media types are accepted: ${accepted.join(', ')}`,
  });
}

export function unsupportedMediaType(supported: readonly string[]): ApiError {
  const message = `the body of the request was in an unknown format - accepted media types include: ${supported.join(', ')}`;
  return failure({ reason: 'UnsupportedMediaType', message });
}

/**
 * Returns the 410 error for a resourceVersion that has been compacted, after which the client must relist. If
 * `continueToken` is given, the client can use it to continue a paginated list, but loses the consistent snapshot.
 */
export function expired(message: string, continueToken?: string): ApiError {
  const error = failure({ reason: 'Expired', message });
  if (continueToken === undefined) return error;
  return new ApiError({ ...error.status, metadata: { continue: continueToken } });
}

export function gone(message: string): ApiError {
  return failure({ reason: 'Gone', message });
}

export function tooManyRequests(
  message: string,
  retryAfterSeconds: number,
  causes?: StatusDetails['causes'],
): ApiError {
  return failure({ reason: 'TooManyRequests', message, details: { retryAfterSeconds, ...(causes && { causes }) } });
}

export function requestEntityTooLarge(message: string): ApiError {
  return failure({ reason: 'RequestEntityTooLarge', message });
}

export function timeout(message: string, retryAfterSeconds: number): ApiError {
  return failure({ reason: 'Timeout', message: `Timeout: ${message}`, details: { retryAfterSeconds } });
}

/** Returns the error for a request with a resourceVersion newer than the current one. The client should retry. */
export function resourceVersionTooLarge({
  requested,
  current,
}: {
  readonly requested: number;
  readonly current: number;
}): ApiError {
  const reason: CauseReason = 'ResourceVersionTooLarge';
  return failure({
    reason: 'Timeout',
    message: `Too large resource version: ${requested}, current: ${current}`,
    details: { causes: [{ reason, message: 'Too large resource version' }], retryAfterSeconds: 1 },
  });
}

/** Returns the ServerTimeout error, which tells the client that it may retry the operation. */
export function serverTimeout(resource: GroupResource, operation: string, retryAfterSeconds: number): ApiError {
  const message = `The ${operation} operation against ${qualified(resource)} could not be completed at this time, please try again.`;
  return failure({ reason: 'ServerTimeout', message, details: { ...about(resource, operation), retryAfterSeconds } });
}

export function serviceUnavailable(message: string): ApiError {
  return failure({ reason: 'ServiceUnavailable', message });
}

/** Returns a 500 error without a Status reason, for failures that have no reason in Kubernetes either. */
export function statusWithoutReason(message: string, cause?: unknown): ApiError {
  const status: Status = { kind: 'Status', apiVersion: 'v1', metadata: {}, status: 'Failure', message, code: 500 };
  return new ApiError(status, cause === undefined ? undefined : { cause });
}

export function internalError(cause: unknown): ApiError {
  const text = errorMessageOf(cause);
  return failure(
    { reason: 'InternalError', message: `Internal error occurred: ${text}`, details: { causes: [{ message: text }] } },
    cause,
  );
}

/** Returns the success Status that is sent in response to a completed delete. */
export function deletedStatus({ group, resource }: GroupResource, name: string, uid: string): Status {
  return {
    kind: 'Status',
    apiVersion: 'v1',
    metadata: {},
    status: 'Success',
    details: { name, ...(group !== '' && { group }), kind: resource, uid },
  };
}
