/**
 * From a request to its answer. The order is fixed: host, credential, limits, authorisation, then the work. A failure of any
 * step is a Status.
 */
import { type Clock, type Logger, messageOf } from '@flotilla/base';
import { ApiError, type Status, timeout } from '@flotilla/api';
import type { HttpHandler, HttpRequest, HttpResponse } from '@flotilla/wire';
import type { Authenticator } from '../authentication/authenticator.ts';
import { requestCredentials } from '../authentication/credentials.ts';
import type { FrontProxies } from '../authentication/front-proxy/front-proxies.ts';
import { actingUser } from '../filters/impersonation.ts';
import type { Authorizer } from '../authorization/authorizer.ts';
import { authorize } from '../authorization/authorize.ts';
import type { User } from '../request/user.ts';
import type { AuditedCall, AuditedRequest, Auditor } from '../audit/auditor.ts';
import type { FlowControl } from '../flow-control/flow-control.ts';
import type { Seat } from '../flow-control/seat.ts';
import { readBody } from '../http/body.ts';
import { compressed, ownBytes, sendStream, sendWhole } from '../http/send.ts';
import { failureOf, plainFailure } from '../request/failure.ts';
import type { Answer, Exchange, Headers, StreamAnswer } from '../http/exchange.ts';
import type { KnownHosts } from './known-hosts.ts';
import type { RequestMetrics } from '../filters/metrics.ts';
import { failureFormat } from '../http/negotiate.ts';
import { timeoutMsOf } from '../http/query.ts';
import type { Asked, Route } from './router.ts';
import { isTakenOver } from '../http/upgrade.ts';

export interface ListenerOptions {
  readonly hosts: KnownHosts;
  readonly authenticator: Authenticator;
  /** Undefined: there are none. */
  readonly frontProxies: FrontProxies | undefined;
  readonly authorizer: Authorizer;
  readonly flow: FlowControl;
  /** Absent: there is no audit log. */
  readonly auditor: Auditor | undefined;
  readonly route: (asked: Asked) => Route;
  /** Time that a request other than a stream may take, milliseconds. */
  readonly requestTimeoutMs: number;
  readonly metrics: RequestMetrics;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Aborted when the server stops. */
  readonly signal: AbortSignal;
}

export function createListener(options: ListenerOptions): HttpHandler {
  const { logger } = options;
  return (request, response) => {
    serve(options, request, response).catch((error: unknown) => {
      // The answer has already begun, so the only way to report the failure is to cut it off.
      logger.debug('an answer was cut off', { path: request.url, error: messageOf(error) });
      response.destroy();
    });
  };
}

/** Shared by all requests: creating an error with a stack for each would cost more than many requests do. */
const nobodyWaits = new DOMException('This operation was aborted', 'AbortError');

async function serve(options: ListenerOptions, request: HttpRequest, response: HttpResponse): Promise<void> {
  const { clock, metrics } = options;
  const startedMs = clock.monotonicMs();
  const controller = new AbortController();
  // Once the answer is sent, no work is left to abort.
  const abort = (): void => (response.writableFinished ? undefined : controller.abort(nobodyWaits));
  response.on('close', abort);
  response.on('error', abort);
  options.signal.addEventListener('abort', abort, { once: true });
  const outcome = await answerOf(options, { request, response }, controller);
  try {
    if ('chunks' in outcome.answer) {
      outcome.audited?.started(outcome.answer.code);
      await sendStream(response, outcome.answer, { signal: controller.signal, clock });
    } else await sendWhole(request, response, outcome.answer, clock);
  } finally {
    outcome.seat?.leave();
    outcome.audited?.complete(outcome.answer.code, outcome.failure);
    options.signal.removeEventListener('abort', abort);
    const seconds = (clock.monotonicMs() - startedMs) / 1_000;
    metrics.observe({ verb: outcome.verb, resource: outcome.resource, code: outcome.answer.code, seconds });
  }
}

interface Outcome {
  readonly answer: Answer | StreamAnswer;
  readonly verb: string;
  readonly resource: string;
  /** Undefined for a stream, and for a request that was refused before it got a seat. */
  readonly seat: Seat | undefined;
  readonly audited: AuditedRequest | undefined;
  /** Why the request was refused. */
  readonly failure?: Status;
}

async function answerOf(
  options: ListenerOptions,
  { request, response }: { readonly request: HttpRequest; readonly response: HttpResponse },
  controller: AbortController,
): Promise<Outcome> {
  const method = request.method ?? 'GET';
  let verb = method;
  let resource = '';
  let seat: Seat | undefined;
  let audited: AuditedRequest | undefined;
  let caller: User | undefined;
  try {
    if (!options.hosts.has(request.headers.host)) throw misdirected(request.headers.host);
    const credentials = requestCredentials(request, options.frontProxies);
    const { signal } = controller;
    caller = await options.authenticator.authenticate(credentials, signal);
    const url = urlOf(request);
    const route = options.route({ method, url, isUpgrade: isTakenOver(request) });
    ({ verb, resource } = labelsOf(route));
    const { attributes, isMutating, width } = route;
    audited = options.auditor?.begin(auditedCall(caller, route, request));
    const user = await actingUser(options.authorizer, caller, request, signal);
    if (user !== caller) audited?.impersonated(user);
    if (!route.isLongRunning) {
      seat = await options.flow.enter({ user, attributes, isMutating, width }, signal);
    }
    const reason = await authorize(options.authorizer, user, attributes, signal);
    audited?.allowed(reason);
    const exchange: Exchange = {
      request,
      method,
      url,
      user,
      audited,
      signal,
      readBody: () => {
        if (request.headers.expect !== undefined) response.writeContinue();
        return readBody(request);
      },
    };
    const limitMs = route.isLongRunning ? undefined : Math.min(options.requestTimeoutMs, timeoutMsOf(url.searchParams));
    const work = route.answer(exchange);
    const made = await (limitMs === undefined ? work : inTime(work, { clock: options.clock, limitMs, controller }));
    const answer = 'body' in made ? await compressed(request, made) : made;
    if ('body' in answer) seat?.hold(ownBytes(answer.body));
    return { answer: traced(answer, seat, audited), verb, resource, seat, audited };
  } catch (error) {
    const { answer, failure } = failureAnswer(options, request, error);
    audited ??= options.auditor?.begin(auditedCall(caller, attempted(options, request), request));
    return { answer: traced(answer, seat, audited), verb, resource, seat, audited, failure };
  }
}

type Attempted = Pick<Route, 'attributes' | 'apiVersion'>;

function auditedCall(user: User | undefined, { attributes, apiVersion }: Attempted, request: HttpRequest): AuditedCall {
  return {
    user,
    attributes,
    apiVersion,
    uri: request.url ?? '/',
    sourceIp: request.socket.remoteAddress ?? '',
    userAgent: request.headers['user-agent'] ?? '',
  };
}

/**
 * Describes a request that failed before its route was known. A request without a route counts as one for a plain path.
 */
function attempted({ route }: ListenerOptions, request: HttpRequest): Attempted {
  const { method = 'GET', url: path = '/' } = request;
  try {
    return route({ method, url: urlOf(request), isUpgrade: isTakenOver(request) });
  } catch (error) {
    if (!(error instanceof ApiError)) throw error;
    return { attributes: { type: 'path', verb: method.toLowerCase(), path }, apiVersion: '' };
  }
}

/** With the headers that tell how the request was classified, and where it is in the audit log. */
function traced<T extends Answer | StreamAnswer>(
  answer: T,
  seat: Seat | undefined,
  audited: AuditedRequest | undefined,
): T {
  if (!seat?.headers && !audited) return answer;
  return { ...answer, headers: { ...answer.headers, ...seat?.headers, ...(audited && { 'audit-id': audited.id }) } };
}

function misdirected(host: string | undefined): ApiError {
  return plainFailure(421, `this server's certificate is not for the host ${JSON.stringify(host ?? '')}`);
}

function urlOf(request: HttpRequest): URL {
  try {
    return new URL(request.url ?? '/', 'https://localhost');
  } catch {
    throw plainFailure(400, 'the request names no valid path');
  }
}

function labelsOf({ attributes, isLongRunning }: Route): { verb: string; resource: string } {
  if (attributes.type === 'path') return { verb: attributes.verb.toUpperCase(), resource: '' };
  const isStream = isLongRunning && attributes.verb !== 'watch';
  return { verb: isStream ? 'CONNECT' : attributes.verb.toUpperCase(), resource: attributes.resource };
}

/** Stops waiting for `work` when its time is over. The work is told through its signal, and may still continue. */
async function inTime<T>(
  work: Promise<T>,
  {
    clock,
    limitMs,
    controller,
  }: { readonly clock: Clock; readonly limitMs: number; readonly controller: AbortController },
): Promise<T> {
  let expire: (error: Error) => void = () => undefined;
  const expiry = new Promise<never>((_, reject) => {
    expire = reject;
  });
  const timer = clock.after(limitMs, () => {
    expire(timeout('request did not complete within the allotted timeout', 1));
    controller.abort();
  });
  try {
    return await Promise.race([work, expiry]);
  } finally {
    timer.cancel();
  }
}

function failureAnswer(
  { logger }: ListenerOptions,
  request: HttpRequest,
  thrown: unknown,
): { readonly answer: Answer; readonly failure: Status } {
  const { error, isBug } = failureOf(thrown);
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
