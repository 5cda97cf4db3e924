/**
 * The filter chain that every request passes, over REST and gRPC alike, in kube-apiserver's order:
 *
 *     [handshake pacing] → [lockstep] → authentication → audit → impersonation →
 *     [heartbeat batching] → [priority and fairness] → [node pacing] → authorization → (handler) → metrics
 *
 * The steps in brackets can make a request wait, and belong to the server's `FlowControl`. kube-apiserver has only priority and
 * fairness. Handshake pacing applies to a new connection, and the lockstep to REST; both come before this file's code.
 *
 * A *call* is one HTTP request or one gRPC call. It carries one API request, or a batch of them (such as `CreateMany`).
 * Authentication, impersonation and the seat belong to the call; audit, authorization and metrics to each request.
 * What differs between the protocols is behind `CallHead` and `RequestResolver`.
 */
import type { Status } from '@flotilla/api';
import type { Clock } from '@flotilla/base';
import type { Tally } from '@flotilla/base/metrics';
import type { DistinctHeaders } from '@flotilla/wire';
import type { AuditedCall, AuditedRequest, Auditor } from '../audit/auditor.ts';
import type { Authenticator } from '../authentication/authenticator.ts';
import type { Credentials } from '../authentication/credentials.ts';
import { authorize } from '../authorization/authorize.ts';
import type { Authorizer } from '../authorization/authorizer.ts';
import type { FlowControl } from '../flow-control/flow-control.ts';
import { isHeartbeat } from '../flow-control/heartbeats.ts';
import type { Seat } from '../flow-control/seat.ts';
import type { RequestInfo } from '../request/attributes.ts';
import { type Requester, type User, nodeNameOf } from '../request/user.ts';
import { impersonate } from './impersonation.ts';
import type { RequestMetrics } from './metrics.ts';

export interface Filters {
  readonly authenticator: Authenticator;
  /** Undefined if there is no audit log. */
  readonly auditor: Auditor | undefined;
  readonly flow: FlowControl;
  readonly authorizer: Authorizer;
  readonly metrics: RequestMetrics;
  readonly clock: Clock;
}

/** The facts about a call that come from its connection and headers. */
export interface CallHead {
  /** The HTTP method. */
  readonly method: string;
  /** Aborted when the client disconnects. */
  readonly signal: AbortSignal;
  /** Undefined unless the call has an `Impersonate-*` header. */
  readonly impersonation: DistinctHeaders | undefined;
  /** @throws ApiError to reject the call as unauthenticated. */
  credentials(): Credentials;
  source(): Pick<AuditedCall, 'sourceIp' | 'userAgent'>;
}

export interface RequestResolver<Info extends RequestInfo> {
  /** Called after authentication. @throws ApiError for a request that the server does not serve. */
  resolve(): Info;
  /** Describes the request for the audit log. @param info undefined if the request failed before it was resolved. */
  describe(info: Info | undefined): Pick<AuditedCall, 'attributes' | 'apiVersion' | 'uri'>;
}

/** A request that has passed all filters. */
export interface Authorized<Info> extends Requester {
  readonly info: Info;
  /** Undefined if the request is not audited. */
  readonly audited: AuditedRequest | undefined;
}

/** The state that the requests of one call share. Its owner must `close` it. */
export class FilteredCall {
  readonly filters: Filters;
  readonly head: CallHead;
  readonly startedMs: number;
  /** Called when the call starts to queue for its seat. */
  onQueued: (() => void) | undefined;
  /** How long it waited for its seat. */
  queuedMs = 0;
  #caller: User | Promise<User> | undefined;
  #user: User | Promise<User> | undefined;
  #seat: Seat | undefined;
  #isClosed = false;

  constructor(filters: Filters, head: CallHead) {
    this.filters = filters;
    this.head = head;
    this.startedMs = filters.clock.monotonicMs();
  }

  /** Synchronous for a client certificate. @throws ApiError Unauthorized. */
  authenticate(): User | Promise<User> {
    if (this.#caller) return this.#caller;
    const { authenticator, metrics, clock } = this.filters;
    const credentials = this.head.credentials();
    if (credentials.certificate) metrics.certified(credentials.certificate.validUntilMs - clock.wallMs());
    return (this.#caller = authenticator.authenticate(credentials, this.head.signal));
  }

  /** The caller, if it was authenticated synchronously. */
  get certifiedCaller(): User | undefined {
    return this.#caller instanceof Promise ? undefined : this.#caller;
  }

  /** The user that the call runs as. @throws ApiError Forbidden, BadRequest. */
  impersonate(caller: User): User | Promise<User> {
    const { impersonation, signal } = this.head;
    if (!impersonation) return caller;
    return (this.#user ??= impersonate(this.filters.authorizer, caller, impersonation, signal));
  }

  get seat(): Seat | undefined {
    return this.#seat;
  }

  /** @throws ApiError TooManyRequests. */
  async takeSeat(user: User, { attributes, isMutating, width }: RequestInfo): Promise<void> {
    this.onQueued?.();
    const { flow, clock } = this.filters;
    const sinceMs = clock.monotonicMs();
    this.#seat = await flow.enter({ user, attributes, isMutating, width }, this.head.signal);
    this.queuedMs = clock.monotonicMs() - sinceMs;
    if (this.#isClosed) this.#seat.leave();
  }

  /** Releases the seat: the response has been sent, or the client is gone. */
  close(): void {
    this.#isClosed = true;
    this.#seat?.leave();
  }
}

/** One API request in the chain. Its owner must `complete` it, whether it passes or not. */
export class FilteredRequest<Info extends RequestInfo> {
  /** For the metrics; set before `complete` by the owner of a response that is no stream. */
  responseBytes: number | undefined;
  readonly #call: FilteredCall;
  readonly #resolver: RequestResolver<Info>;
  #caller: User | undefined;
  #info: Info | undefined;
  #seated: Authorized<Info> | undefined;
  #audited: AuditedRequest | undefined;
  #longRunning: Tally | undefined;
  #isAuthorized = false;
  #isAuditBegun = false;
  #isComplete = false;

  constructor(call: FilteredCall, resolver: RequestResolver<Info>) {
    this.#call = call;
    this.#resolver = resolver;
    this.#caller = call.certifiedCaller;
  }

  /** Runs the filters. @throws ApiError of the filter that rejects the request. */
  async run(): Promise<Authorized<Info>> {
    const { filters, head } = this.#call;
    const request = this.#seated ?? (await this.#runUntilSeated());
    const reason = await authorize(filters.authorizer, request.user, request.info.attributes, head.signal);
    request.audited?.allowed(reason);
    this.#isAuthorized = true;
    if (request.info.isLongRunning) this.#longRunning = filters.metrics.longRunning(head.method, request.info);
    this.#longRunning?.add();
    return request;
  }

  /** Runs the filters before authorization. The first request of a batch does so to get the seat for all. */
  async queue(): Promise<void> {
    this.#seated = await this.#runUntilSeated();
  }

  async #runUntilSeated(): Promise<Authorized<Info>> {
    const call = this.#call;
    const { flow } = call.filters;
    const caller = (this.#caller = call.certifiedCaller ?? (await call.authenticate()));
    const info = (this.#info = this.#resolver.resolve());
    const { audited } = this;
    const user = call.head.impersonation ? await call.impersonate(caller) : caller;
    const impersonator = user === caller ? undefined : caller;
    if (impersonator) audited?.impersonated(user);
    if (isHeartbeat(info.attributes)) await flow.heartbeats.gather();
    if (!info.isLongRunning && info.width > 0 && !call.seat) await call.takeSeat(user, info);
    if (nodeNameOf(user) !== undefined) await flow.pacer.paceNodeRequest();
    return { user, impersonator, info, audited };
  }

  /** Begins the audit record on first use, with what is known of the request by then. */
  get audited(): AuditedRequest | undefined {
    if (this.#isAuditBegun) return this.#audited;
    this.#isAuditBegun = true;
    const { filters, head } = this.#call;
    this.#audited = filters.auditor?.begin({
      user: this.#caller,
      ...this.#resolver.describe(this.#info),
      ...head.source(),
    });
    return this.#audited;
  }

  /** Records the outcome in the audit log and the metrics. Only the first outcome counts. @param code an HTTP status. */
  complete(code: number, failure?: Status): void {
    if (this.#isComplete) return;
    this.#isComplete = true;
    const { filters, head, startedMs, queuedMs } = this.#call;
    this.audited?.complete(code, failure);
    this.#longRunning?.add(-1);
    filters.metrics.completed({
      method: head.method,
      info: this.#info,
      isAuthorized: this.#isAuthorized,
      code,
      failure,
      seconds: (filters.clock.monotonicMs() - startedMs) / 1_000,
      queuedSeconds: queuedMs / 1_000,
      responseBytes: this.responseBytes,
    });
  }
}
