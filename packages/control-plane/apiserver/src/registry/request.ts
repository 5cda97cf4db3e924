/** Defines the request types of the registry, which REST and gRPC share. */
import {
  type DeleteOptions,
  type FieldValidation,
  type WriteRequest,
  badRequest,
  decode,
  deleteOptionsModel,
} from '@flotilla/api';
import { errorMessageOf, parseExactJson } from '@flotilla/base';
import { type Requester, authenticatedUser } from '../request/user.ts';
import type { Fence } from '../elections/fence.ts';

export interface RequestContext extends Requester {
  /** Aborted when the client disconnects or the request times out. */
  readonly signal: AbortSignal;
  /** Counts memory that the request holds until it ends, like `Seat.hold`. The server's own requests count none. */
  readonly hold?: ((bytes: number) => void) | undefined;
  /** Breaks off the response, and discards what the client has not read. */
  readonly disconnect?: (() => void) | undefined;
}

export interface WriteContext extends RequestContext {
  /** Returns the IP address from which the request came. Absent for the server's own writes. */
  readonly sourceIp?: (() => string) | undefined;
  readonly fence: Fence | undefined;
  readonly dryRun: boolean;
  readonly fieldValidation: FieldValidation;
  /** The request options that the client sent, which are passed to admission webhooks and policies. */
  readonly options?: object;
  /**
   * True if the write carries out a request that has already passed admission, such as an eviction, or is part of the
   * server's bootstrap.
   */
  readonly isConsequence?: boolean;
  /** Adds a `Warning` header to the response. */
  readonly warn: (text: string) => void;
  /** True if the client does not receive warnings, so they need not be computed. Passed on to `WriteRequest`. */
  readonly isQuiet?: boolean;
  /** Adds an annotation to the request's audit event; absent when the request is not audited. */
  readonly annotate?: ((key: string, text: string) => void) | undefined;
}

/** Returns the request context for the API server's own writes. */
export function systemContext(signal: AbortSignal): WriteContext {
  return {
    user: authenticatedUser('system:apiserver', ['system:masters']),
    impersonator: undefined,
    signal,
    fence: undefined,
    dryRun: false,
    fieldValidation: 'Strict',
    warn: () => undefined,
  };
}

/** Returns the options of a create, update or patch that the client actually set. */
export function givenOptions(
  given: Readonly<Record<'fieldManager' | 'fieldValidation', string | null | undefined>>,
): object {
  const { fieldManager, fieldValidation } = given;
  return { ...(fieldManager && { fieldManager }), ...(fieldValidation && { fieldValidation }) };
}

/** The content of a write request. The caller's identity and options are passed separately, in a `WriteContext`. */
export type Write = Pick<
  WriteRequest,
  'operation' | 'target' | 'subresource' | 'body' | 'decoded' | 'contentType' | 'fieldManager' | 'force'
>;

/**
 * Parses the DeleteOptions in the body of a DELETE request.
 * @param body JSON text, or empty for no options.
 * @throws ApiError BadRequest if the body is not valid DeleteOptions.
 */
export function parseDeleteOptions(body: string): DeleteOptions {
  if (body.trim() === '') return {};
  try {
    return decode(deleteOptionsModel, parseExactJson(body)).object;
  } catch (error) {
    throw badRequest(`the body of a delete must be DeleteOptions: ${errorMessageOf(error)}`, error);
  }
}
