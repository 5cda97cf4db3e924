/** Serves a REST request: checks its host, runs the filter chain and the route, and sends the response. Any error becomes a Status. */
import { type Clock, InFlightMap, type Logger, errorMessageOf } from '@flotilla/base';
import { ApiError, type Status, timeout } from '@flotilla/api';
import type { FrontProxies, HttpHandler, HttpRequest, HttpResponse } from '@flotilla/wire';
import { requestCredentials } from '../authentication/credentials.ts';
import {
  type Authorized,
  type CallHead,
  FilteredCall,
  FilteredRequest,
  type Filters,
  type RequestResolver,
} from '../filters/chain.ts';
import { isImpersonationHeader } from '../filters/impersonation.ts';
import type { Seat } from '../flow-control/seat.ts';
import { bodyMaxBytes, readBody } from '../http/body.ts';
import type { Answer, Exchange, Headers, StreamAnswer } from '../http/exchange.ts';
import { failureFormat } from '../http/negotiate.ts';
import { parseTimeoutMs } from '../http/query.ts';
import { ownBytes, sendStream, sendWhole } from '../http/send.ts';
import { isTakenOver } from '../http/upgrade.ts';
import { toFailure, plainFailure } from '../request/failure.ts';
import { inLockstep } from '../request/scheduler.ts';
import type { KnownHosts } from './known-hosts.ts';
import type { RouteRequest, Route } from './router.ts';
import { plainIp } from '../request/source.ts';

export interface ListenerOptions {
  readonly hosts: KnownHosts;
  readonly frontProxies: FrontProxies | undefined;
  readonly filters: Filters;
  readonly route: (asked: RouteRequest) => Route;
  /** Timeout of every request that is not long-running. */
  readonly requestTimeoutMs: number;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Aborted when the server stops. */
  readonly signal: AbortSignal;
}

export function createListener(options: ListenerOptions): HttpHandler {
  const { logger, signal } = options;
  // When the server stops, a single listener on its `signal` aborts all running requests. Adding a listener to the
  // signal for each request would take time proportional to the number of open watches.
  const running = new InFlightMap<HttpRequest, () => void>();
  signal.addEventListener('abort', () => [...running.values()].forEach((abort) => abort()), { once: true });
  return (request, response) => {
    serve(options, { request, response, running }).catch((error: unknown) => {
      // The response has already begun, so the only way to report the error is to abort it.
      logger.debug('response aborted', { path: request.url, error: errorMessageOf(error) });
      response.destroy();
    });
  };
}

/**
 * The abort reason when a client disconnects. All requests share it, because creating an error with a stack trace costs
 * more than many whole requests.
 */
const clientGone = new DOMException('This operation was aborted', 'AbortError');

interface RoutedRequest extends Route {
  readonly url: URL;
}

interface Served {
  readonly request: HttpRequest;
  readonly response: HttpResponse;
  /** Functions that abort the server's running requests. */
  readonly running: InFlightMap<HttpRequest, () => void>;
}

async function serve(options: ListenerOptions, { request, response, running }: Served): Promise<void> {
  const { clock } = options;
  const controller = new AbortController();
  // Skip the abort once the response has been sent, because no work is left to cancel.
  const abort = (): void => (response.writableFinished ? undefined : controller.abort(clientGone));
  response.on('close', abort);
  response.on('error', abort);
  running.set(request, abort);
  const call = new FilteredCall(options.filters, headOf(options, request, controller.signal));
  const filtered = new FilteredRequest(call, resolverOf(options, request));
  let answer: Answer | StreamAnswer;
  let failure: Status | undefined;
  try {
    await inLockstep();
    answer = await handle(options, await filtered.run(), { request, response, controller, seat: call.seat });
    if ('body' in answer) call.seat?.holdResponse(ownBytes(answer.body));
  } catch (error) {
    ({ answer, failure } = failureAnswer(options, request, error));
  }
  try {
    const { audited } = filtered;
    // Add the headers that identify the request's FlowSchema and priority level, and its id in the audit log.
    if (audited || call.seat?.headers) {
      const headers = Object.assign({}, answer.headers, call.seat?.headers, audited && { 'audit-id': audited.id });
      answer = { ...answer, headers };
    }
    if ('chunks' in answer) {
      audited?.started(answer.code);
      await sendStream(response, answer, { signal: controller.signal, clock });
    } else {
      // The event is written first, so that a crash can't lose it after the client has its response.
      if (audited) await audited.complete(answer.code, failure);
      filtered.responseBytes = await sendWhole(request, response, answer, {
        clock,
        memory: options.filters.flow.memory,
      });
    }
  } finally {
    call.close();
    running.delete(request);
    filtered.complete(answer.code, failure);
  }
}

function headOf({ hosts, frontProxies }: ListenerOptions, request: HttpRequest, signal: AbortSignal): CallHead {
  const { headers } = request;
  return {
    method: request.method ?? 'GET',
    signal,
    bodyBytes: () => Math.min(Number(headers['content-length']) || 0, bodyMaxBytes),
    impersonation: Object.keys(headers).some(isImpersonationHeader) ? request.headersDistinct : undefined,
    credentials() {
      if (!hosts.has(headers.host)) throw misdirected(headers.host);
      return requestCredentials(request, frontProxies);
    },
    source: () => ({ sourceIp: plainIp(request.socket.remoteAddress), userAgent: headers['user-agent'] ?? '' }),
  };
}

function resolverOf({ route }: ListenerOptions, request: HttpRequest): RequestResolver<RoutedRequest> {
  const { method = 'GET', url: uri = '/' } = request;
  const resolve = (): RoutedRequest => {
    const url = urlOf(request);
    const isApply = request.headers['content-type']?.startsWith('application/apply-patch+') === true;
    return Object.assign(route({ method, url, isUpgrade: isTakenOver(request) }), { url, isApply });
  };
  return {
    resolve,
    describe(info) {
      try {
        const { attributes, apiVersion } = info ?? resolve();
        return { attributes, apiVersion, uri };
      } catch (error) {
        if (!(error instanceof ApiError)) throw error;
        // A request that cannot be routed is audited as a request for a non-resource URL.
        return { attributes: { type: 'path', verb: method.toLowerCase(), path: uri }, apiVersion: '', uri };
      }
    },
  };
}

interface Handled extends Omit<Served, 'running'> {
  readonly controller: AbortController;
  readonly seat: Seat | undefined;
}

function handle(
  { clock, requestTimeoutMs }: ListenerOptions,
  { user, impersonator, audited, info: route }: Authorized<RoutedRequest>,
  { request, response, controller, seat }: Handled,
): Promise<Answer | StreamAnswer> {
  const { url } = route;
  const exchange: Exchange = {
    request,
    method: request.method ?? 'GET',
    url,
    user,
    impersonator,
    audited,
    signal: controller.signal,
    hold: seat?.hold,
    disconnect: () => response.destroy(),
    readBody: () => {
      if (request.headers.expect !== undefined) response.writeContinue();
      // A body of a declared size has been counted since before the request was queued.
      return readBody(request, request.headers['content-length'] === undefined ? seat?.hold : undefined);
    },
  };
  const limitMs = route.isLongRunning ? undefined : Math.min(requestTimeoutMs, parseTimeoutMs(url.searchParams));
  const work = route.answer(exchange);
  return limitMs === undefined ? work : withTimeout(work, { clock, limitMs, controller });
}

function misdirected(host: string | undefined): ApiError {
  return plainFailure(421, `this server's certificate is not for the host ${JSON.stringify(host ?? '')}`);
}

function urlOf(request: HttpRequest): URL {
  try {
    return new URL(request.url ?? '/', 'https://localhost');
  } catch {
    throw plainFailure(400, 'invalid request path');
  }
}

/**
 * Returns the result of `work`, or rejects with a Timeout error after `limitMs`. On timeout the work is aborted through
 * its signal, but may still continue.
 */
function withTimeout<T>(
  work: Promise<T>,
  {
    clock,
    limitMs,
    controller,
  }: { readonly clock: Clock; readonly limitMs: number; readonly controller: AbortController },
): Promise<T> {
  return new Promise((resolve, reject) => {
    const timer = clock.after(limitMs, () => {
      reject(timeout('request did not complete within the allotted timeout', 1));
      controller.abort();
    });
    work.then(resolve, reject).then(() => timer.cancel(), reject);
  });
}

function failureAnswer(
  { logger }: ListenerOptions,
  request: HttpRequest,
  thrown: unknown,
): { readonly answer: Answer; readonly failure: Status } {
  const { error, isBug } = toFailure(thrown);
  if (isBug) logger.error('a request failed unexpectedly', { method: request.method, path: request.url, err: thrown });
  const retryAfter = error.status.details?.retryAfterSeconds;
  const headers: Headers = retryAfter === undefined ? {} : { 'retry-after': String(retryAfter) };
  const format = failureFormat(request.headers.accept);
  const body = format.encode(error.status);
  return {
    answer: { code: error.code, headers: { 'content-type': format.contentType, ...headers }, body },
    failure: error.status,
  };
}
