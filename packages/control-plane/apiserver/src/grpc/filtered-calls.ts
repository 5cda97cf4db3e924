/**
 * Runs gRPC calls through the filter chain. A call is authenticated as soon as its headers arrive, so that the message of
 * an unknown client is never read. The other filters need the message, and run when the handler is called.
 */
import { assert } from '@flotilla/base';
import {
  type CallContext,
  type DistinctHeaders,
  type Method,
  type RpcError,
  type RpcServerOptions,
  resourcesService,
} from '@flotilla/wire';
import { callCredentials } from '../authentication/credentials.ts';
import { type CallHead, FilteredCall, FilteredRequest, type Filters, type RequestResolver } from '../filters/chain.ts';
import { isImpersonationHeader } from '../filters/impersonation.ts';
import { createPendingCalls } from '../flow-control/pending-calls.ts';
import type { RequestInfo } from '../request/attributes.ts';
import type { Requester } from '../request/user.ts';
import { toRpcError, errorToStatus } from './errors.ts';
import { plainIp } from '../request/source.ts';

type Admit = NonNullable<RpcServerOptions['admit']>;
type Metadata = Parameters<Admit>[2];

/**
 * The verb and non-resource URL that a gRPC call is authorized against. Such calls do not occupy a flow control seat.
 */
export interface NonResourceRequest {
  readonly verb: string;
  readonly path: string;
  readonly isLongRunning?: boolean;
}

/**
 * The gRPC methods whose calls occupy a flow control seat. Streams and election calls are exempt, because they spend
 * most of their time waiting.
 */
const seated: ReadonlySet<Method> = new Set<Method>([
  resourcesService.Get,
  resourcesService.List,
  resourcesService.Create,
  resourcesService.CreateMany,
  resourcesService.Update,
  resourcesService.UpdateMany,
  resourcesService.Patch,
  resourcesService.PatchMany,
  resourcesService.Delete,
  resourcesService.DeleteMany,
]);

interface OpenCall {
  readonly call: FilteredCall;
  readonly method: Method;
}

export class FilteredCalls {
  readonly #filters: Filters;
  readonly #onBug: (error: unknown) => void;
  readonly #pending = createPendingCalls(() => this.#filters.flow.processCount());
  readonly #open = new WeakMap<CallContext, OpenCall>();

  /**
   * Creates the filter runner for a gRPC server.
   * @param onBug called for errors that are bugs in this server.
   */
  constructor(filters: Filters, onBug: (error: unknown) => void) {
    this.#filters = filters;
    this.#onBug = onBug;
  }

  /**
   * The hook that the gRPC server calls when the headers of a call arrive. It starts authentication, and returns a
   * function to call when the call ends.
   */
  readonly admit: Admit = (context, method, metadata) => {
    const call = new FilteredCall(this.#filters, headOf(context, metadata));
    this.#open.set(context, { call, method });
    let rejected: FilteredRequest<RequestInfo> | undefined;
    const reject = (error: unknown): RpcError => {
      rejected ??= new FilteredRequest(call, nonResourceResolver(method, { verb: 'post', path: method.path }));
      return this.fail(rejected, error);
    };
    try {
      const caller = call.authenticate();
      // Record an authentication failure here, because the handler is never called if the client does not send its
      // message.
      if (caller instanceof Promise) caller.catch(reject);
      if (!seated.has(method)) return () => call.close();
      const release = this.#pending.add(caller);
      call.onQueued = release;
      return () => {
        release();
        call.close();
      };
    } catch (error) {
      throw reject(error);
    }
  };

  /**
   * Waits until the call is authenticated and returns it.
   * @throws RpcError UNAUTHENTICATED if authentication failed. `admit` has already recorded that failure.
   */
  async authenticated(context: CallContext): Promise<FilteredCall> {
    const { call } = this.#opened(context);
    try {
      await call.authenticate();
      return call;
    } catch (error) {
      // Do not report a bug here, because `admit` has already logged it.
      throw toRpcError(error, () => undefined);
    }
  }

  /** Records a failed request in the audit log and the metrics, and returns the error to send to the client. */
  fail(request: FilteredRequest<RequestInfo>, error: unknown): RpcError {
    const status = errorToStatus(error);
    request.complete(status.code ?? 500, status);
    return toRpcError(error, this.#onBug);
  }

  /**
   * Records a failed streaming request and returns the error to send to the client. Cancellation is recorded as a
   * success, because it is how clients normally end a stream.
   */
  failStream(request: FilteredRequest<RequestInfo>, error: unknown, context: CallContext): RpcError {
    if (context.signal.aborted) request.complete(200);
    return this.fail(request, error);
  }

  /**
   * Runs a unary non-resource call through the filters and then calls `handle`.
   * @throws RpcError if a filter rejects the call or the handler fails.
   */
  async unary<T>(
    context: CallContext,
    as: NonResourceRequest,
    handle: (requester: Requester) => T | Promise<T>,
  ): Promise<T> {
    const request = await this.#nonResource(context, as);
    try {
      const response = await handle(await request.run());
      if (request.audited) await request.audited.complete(200);
      request.complete(200);
      return response;
    } catch (error) {
      throw this.fail(request, error);
    }
  }

  /**
   * Runs a streaming non-resource call through the filters and then yields the responses of `handle`.
   * @throws RpcError if a filter rejects the call or the handler fails.
   */
  async *stream<T>(
    context: CallContext,
    as: NonResourceRequest,
    handle: (requester: Requester) => AsyncIterable<T>,
  ): AsyncGenerator<T, void> {
    const request = await this.#nonResource(context, { ...as, isLongRunning: true });
    try {
      const authorized = await request.run();
      authorized.audited?.started(200);
      yield* handle(authorized);
    } catch (error) {
      throw this.failStream(request, error, context);
    } finally {
      request.complete(200);
    }
  }

  async #nonResource(context: CallContext, as: NonResourceRequest): Promise<FilteredRequest<RequestInfo>> {
    return new FilteredRequest(
      await this.authenticated(context),
      nonResourceResolver(this.#opened(context).method, as),
    );
  }

  #opened(context: CallContext): OpenCall {
    const open = this.#open.get(context);
    assert(open !== undefined, 'a handler is called only for an admitted call');
    return open;
  }
}

function nonResourceResolver(
  method: Method,
  { verb, path, isLongRunning = false }: NonResourceRequest,
): RequestResolver<RequestInfo> {
  const attributes = { type: 'path', verb, path } as const;
  return {
    resolve: () => ({ attributes, apiVersion: '', isLongRunning, isMutating: false, width: 0 }),
    describe: () => ({ attributes, apiVersion: '', uri: method.path }),
  };
}

function headOf(context: CallContext, metadata: Metadata): CallHead {
  return {
    method: 'POST',
    signal: context.signal,
    bodyBytes: () => context.requestBytes.length,
    impersonation: impersonationOf(metadata),
    credentials: () => callCredentials(context),
    source: () => ({
      sourceIp: plainIp(context.peer.replace(/:[0-9]+$/u, '')),
      userAgent: context.metadata('user-agent') ?? '',
    }),
  };
}

function impersonationOf(metadata: Metadata): DistinctHeaders | undefined {
  let headers: Record<string, string[]> | undefined;
  for (const { name, value } of metadata) if (isImpersonationHeader(name)) ((headers ??= {})[name] ??= []).push(value);
  return headers;
}
