/** The registry's requests, the same for REST and gRPC. */
import {
  type DeleteOptions,
  type FieldValidation,
  type WriteRequest,
  badRequest,
  decode,
  deleteOptionsModel,
} from '@flotilla/api';
import { errorMessageOf } from '@flotilla/base';
import { type Requester, authenticatedUser } from '../request/user.ts';
import type { Fence } from '../elections/fence.ts';

export interface RequestContext extends Requester {
  /** Aborted when the caller goes away or its time is over. */
  readonly signal: AbortSignal;
}

export interface WriteContext extends RequestContext {
  readonly fence: Fence | undefined;
  readonly dryRun: boolean;
  readonly fieldValidation: FieldValidation;
  /** The options as the client gave them, for webhooks and policies. */
  readonly options?: object;
  /** Whether the write carries out an order that was admitted already, such as an eviction, or is part of the bootstrap. */
  readonly isConsequence?: boolean;
  /** Adds a `Warning` header to the response. */
  readonly warn: (text: string) => void;
  /** As in `WriteRequest`. */
  readonly isQuiet?: boolean;
  /** Adds an annotation to the request's audit event; absent when the request is not audited. */
  readonly annotate?: ((key: string, text: string) => void) | undefined;
}

/** The context of the writes that the server makes on its own. */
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

/** The options of a create, update or patch, without those that the client left out. */
export function givenOptions(
  given: Readonly<Record<'fieldManager' | 'fieldValidation', string | null | undefined>>,
): object {
  const { fieldManager, fieldValidation } = given;
  return { ...(fieldManager && { fieldManager }), ...(fieldValidation && { fieldValidation }) };
}

/** The content of a write; the caller and the time stand in the context. */
export type Write = Pick<
  WriteRequest,
  'operation' | 'target' | 'subresource' | 'body' | 'decoded' | 'contentType' | 'fieldManager' | 'force'
>;

/**
 * The options of a DELETE: its body, completed by its query.
 * @param body JSON, or empty for no options. @throws ApiError BadRequest.
 */
export function parseDeleteOptions(body: string): DeleteOptions {
  if (body.trim() === '') return {};
  try {
    return decode(deleteOptionsModel, JSON.parse(body)).object;
  } catch (error) {
    throw badRequest(`the body of a delete must be DeleteOptions: ${errorMessageOf(error)}`, error);
  }
}
