/**
 * The filter chain that every REST and gRPC request passes through, in the same order as in kube-apiserver:
 *
 *     [handshake pacing] → [lockstep] → authentication → audit → impersonation →
 *     [heartbeat batching] → [priority and fairness] → [node pacing] → authorization → (handler) → metrics
 *
 * The steps in brackets can delay a request and are part of the server's `FlowControl`. Of those steps, kube-apiserver
 * has only priority and fairness. Handshake pacing spreads out the TLS handshakes of new connections. The lockstep
 * starts the REST requests of one event loop iteration together. Both run before the code in this file.
 *
 * A *call* is one HTTP request or one gRPC call. It carries one API request or a batch of them (such as `CreateMany`).
 * Authentication, impersonation and the flow control seat are handled once per call. Audit, authorization and metrics
 * are handled per request. `CallHead` and `RequestResolver` hide the differences between the two protocols.
 */
import { type Status, isReason } from '@flotilla/api';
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
import type { Attributes, RequestInfo } from '../request/attributes.ts';
import { type Requester, type User, nodeNameOf } from '../request/user.ts';
import { impersonate, impersonateFor } from './impersonation.ts';
import type { RequestMetrics } from './metrics.ts';

export interface Filters {
  readonly authenticator: Authenticator;
  /** Writes the audit log. Undefined if auditing is disabled. */
  readonly auditor: Auditor | undefined;
  readonly flow: FlowControl;
  readonly authorizer: Authorizer;
  readonly metrics: RequestMetrics;
  readonly clock: Clock;
}

/** The information about a call that is available from its connection and headers. */
export interface CallHead {
  /** The HTTP method. */
  readonly method: string;
  /** Aborted when the client disconnects. */
  readonly signal: AbortSignal;
  /** Returns the size of the request's body or message, or 0 if the client has not declared it. */
  bodyBytes(): number;
  /** The request headers for impersonation. Undefined unless the call has an `Impersonate-*` header. */
  readonly impersonation: DistinctHeaders | undefined;
  /**
   * Extracts the client's credentials.
   * @throws ApiError if the call must be rejected as unauthenticated.
   */
  credentials(): Credentials;
  source(): Pick<AuditedCall, 'sourceIp' | 'userAgent'>;
}

export interface RequestResolver<Info extends RequestInfo> {
  /**
   * Determines the verb and target of the request. It is called after authentication.
   * @throws ApiError if the server does not serve the request.
   */
  resolve(): Info;
  /**
   * Describes the request for the audit log.
   * @param info the resolved request, or undefined if the request failed before it was resolved.
   */
  describe(info: Info | undefined): Pick<AuditedCall, 'attributes' | 'apiVersion' | 'uri'>;
}

/** A request that has passed all filters. */
export interface Authorized<Info> extends Requester {
  readonly info: Info;
  /** The request's audit record. Undefined if the request is not audited. */
  readonly audited: AuditedRequest | undefined;
}

/**
 * The filter state that all API requests in one HTTP request or gRPC call share. The creator must call `close` when the
 * call ends.
 */
export class FilteredCall {
  readonly filters: Filters;
  readonly head: CallHead;
  readonly startedMs: number;
  /** Called just before the call requests a flow control seat, for which it may have to queue. */
  onQueued: (() => void) | undefined;
  /** How long the call waited for its flow control seat. */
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

  /**
   * Authenticates the call once and returns the user. Returns synchronously for a client certificate.
   * @throws ApiError Unauthorized if the credentials are invalid.
   */
  authenticate(): User | Promise<User> {
    if (this.#caller) return this.#caller;
    const { authenticator, metrics, clock } = this.filters;
    const credentials = this.head.credentials();
    if (credentials.certificate) metrics.certified(credentials.certificate.validUntilMs - clock.wallMs());
    return (this.#caller = authenticator.authenticate(credentials, this.head.signal));
  }

  /** The authenticated user, if authentication has completed synchronously. Otherwise undefined. */
  get certifiedCaller(): User | undefined {
    return this.#caller instanceof Promise ? undefined : this.#caller;
  }

  /**
   * Returns the user that a request of the call runs as: the impersonated user, or the caller if there are no impersonation headers.
   * @throws ApiError Forbidden if the impersonation is not allowed, or BadRequest if the headers are invalid.
   */
  async impersonate(caller: User, request: Attributes): Promise<User> {
    const { impersonation: headers, signal } = this.head;
    const { authorizer } = this.filters;
    if (!headers) return caller;
    try {
      return await (this.#user ??= impersonate(authorizer, caller, headers, signal));
    } catch (error) {
      // The result of constrained impersonation is not kept, because it holds only for this request of a batch.
      const user =
        isReason(error, 'Forbidden') && (await impersonateFor(authorizer, { caller, headers, request, signal }));
      if (!user) throw error;
      return user;
    }
  }

  get seat(): Seat | undefined {
    return this.#seat;
  }

  /**
   * Waits for a seat from API Priority and Fairness.
   * @throws ApiError TooManyRequests if the request is rejected.
   */
  async takeSeat(user: User, { attributes, isMutating, width }: RequestInfo): Promise<void> {
    this.onQueued?.();
    const { flow, clock } = this.filters;
    const sinceMs = clock.monotonicMs();
    this.#seat = await flow.enter(
      { user, attributes, isMutating, width, bodyBytes: this.head.bodyBytes() },
      this.head.signal,
    );
    this.queuedMs = clock.monotonicMs() - sinceMs;
    if (this.#isClosed) this.#seat.leave();
  }

  /** Releases the flow control seat. Call it after the response has been sent or the client has disconnected. */
  close(): void {
    this.#isClosed = true;
    this.#seat?.leave();
  }
}

/**
 * One API request on its way through the filter chain. The creator must call `complete`, even if a filter rejects the
 * request.
 */
export class FilteredRequest<Info extends RequestInfo> {
  /**
   * The size of the response, for the metrics. For a non-streaming response, the REST or gRPC handler sets it before
   * calling `complete`.
   */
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

  /**
   * Runs the filters and returns the authorized request.
   * @throws ApiError if a filter rejects the request.
   */
  async run(): Promise<Authorized<Info>> {
    const { filters, head } = this.#call;
    const request = this.#seated ?? (await this.#runUntilSeated());
    const paced = this.#call.seat?.bursts.pace();
    if (paced) await paced;
    const reason = await authorize(filters.authorizer, request.user, request.info.attributes, head.signal);
    request.audited?.allowed(reason);
    this.#isAuthorized = true;
    if (request.info.isLongRunning) this.#longRunning = filters.metrics.longRunning(head.method, request.info);
    this.#longRunning?.add();
    return request;
  }

  /**
   * Runs only the filters that come before authorization. The first request of a batch calls this to get the flow
   * control seat for the whole batch.
   */
  async queue(): Promise<void> {
    this.#seated = await this.#runUntilSeated();
  }

  async #runUntilSeated(): Promise<Authorized<Info>> {
    const call = this.#call;
    const { flow } = call.filters;
    const caller = (this.#caller = call.certifiedCaller ?? (await call.authenticate()));
    const info = (this.#info = this.#resolver.resolve());
    const { audited } = this;
    const user = call.head.impersonation ? await call.impersonate(caller, info.attributes) : caller;
    const impersonator = user === caller ? undefined : caller;
    if (impersonator) audited?.impersonated(user);
    if (isHeartbeat(info.attributes)) await flow.heartbeats.gather();
    // A node's requests count against that node, even those of its proxy and DNS server, whose users all nodes share.
    const charged = nodeNameOf(caller) === undefined ? user : caller;
    if (!info.isLongRunning && info.width > 0 && !call.seat) await call.takeSeat(charged, info);
    if (nodeNameOf(charged) !== undefined) await flow.pacer.paceNodeRequest();
    return { user, impersonator, info, audited };
  }

  /**
   * The request's audit record, or undefined if the request is not audited. The record is started on first access, with
   * the information that is available at that point.
   */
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

  /**
   * Records the outcome in the audit log and the metrics. Calls after the first are ignored.
   * @param code the HTTP status code.
   */
  complete(code: number, failure?: Status): void {
    if (this.#isComplete) return;
    this.#isComplete = true;
    const { filters, head, startedMs, queuedMs } = this.#call;
    void this.audited?.complete(code, failure);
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
