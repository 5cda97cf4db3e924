/**
 * Makes unary calls with failover between endpoints. A read is retried on one endpoint after another until its timeout.
 * A write is retried only if the attempt certainly had no effect: it never left this process, or the server reported
 * that it was busy or had no leader. Otherwise the write's outcome is unknown, and the call fails with
 * `ETCD_UNKNOWN_OUTCOME`.
 */
import {
  type Backoff,
  type Clock,
  OperatingError,
  type Randomness,
  createAdaptiveTimeout,
  createBackoff,
  sleep,
  unlessAborted,
} from '@flotilla/base';
import { type CallOptions, RpcError, StatusCode } from '@flotilla/wire';
import type { Endpoint, Endpoints } from './endpoints.ts';
import { isPassing, mayHaveHappened, setbackOf, toOperatingError, unknownOutcome } from './errors.ts';
import type { CallLimits } from './kv-shapes.ts';
import { type Login, isStaleToken } from './login.ts';

export interface UnaryCall<Res> {
  /** Whether the call is safe to retry: true for reads and idempotent writes. */
  readonly repeatable: boolean;
  /** If true, a member that knows no leader rejects the call. False only for reads of a member's local state. */
  readonly needsLeader: boolean;
  attempt(endpoint: Endpoint, options: CallOptions): Promise<Res>;
  readonly limits: CallLimits | undefined;
}

export interface Caller {
  call<Res>(call: UnaryCall<Res>): Promise<Res>;
  /** Makes a single attempt on the named endpoint, without retries or failover. */
  callOn<Res>(endpoint: string, call: UnaryCall<Res>): Promise<Res>;
}

/** A successful response to a call that needed a leader. */
export interface Answer {
  readonly endpoint: Endpoint;
  /** The monotonic time of the response. */
  readonly atMs: number;
  readonly tookMs: number;
}

export interface CallerOptions {
  readonly endpoints: Endpoints;
  readonly login: Login | undefined;
  readonly clock: Clock;
  readonly randomness: Randomness;
  readonly timeoutMs: number;
  readonly attemptTimeoutMs: number;
  readonly onAnswer?: (answer: Answer) => void;
}

const leaderRequired: Readonly<Record<string, string>> = { hasleader: 'true' };

/** A call leaves a busy member only after this many refusals, because a move also reopens the client's watches. */
const refusalsPerEndpoint = 6;

export function createCaller(options: CallerOptions): Caller {
  const { endpoints, login, clock, randomness } = options;
  const attemptLimit = createAdaptiveTimeout(options.attemptTimeoutMs);
  const noteAnswer = (endpoint: Endpoint, sentMs: number): void => {
    const atMs = clock.monotonicMs();
    attemptLimit.note(atMs - sentMs);
    options.onAnswer?.({ endpoint, atMs, tookMs: atMs - sentMs });
  };

  const attempt = <Res>(call: UnaryCall<Res>, endpoint: Endpoint, timeoutMs: number): Promise<Res> => {
    const callOptions = {
      timeoutMs: Math.max(1, Math.ceil(timeoutMs)),
      signal: call.limits?.signal,
      metadata: call.needsLeader ? leaderRequired : undefined,
    };
    return login ? attemptLoggedIn(login, call, endpoint, callOptions) : call.attempt(endpoint, callOptions);
  };

  return {
    async call(call) {
      const { limits } = call;
      const repeatable = call.repeatable || limits?.isRepeatable === true;
      const timeoutMs = limits?.timeoutMs ?? options.timeoutMs;
      const deadlineMs = clock.monotonicMs() + timeoutMs;
      const leftMs = (): number => deadlineMs - clock.monotonicMs();
      let backoff: Backoff | undefined;
      let refusals = 0;
      /** The failure that used up most of the time. It says more than the timeout of an attempt that got only the rest. */
      let lasting: RpcError | undefined;
      for (let attempts = 1; ; attempts++) {
        const [endpoint, { moved }] = [endpoints.current(), endpoints];
        try {
          if (endpoints.all.length > 1 && !endpoint.isConnected) {
            await unlessMoved(endpoint.connect({ timeoutMs: leftMs(), signal: limits?.signal }), moved);
          }
          throwIfAborted(limits?.signal);
          // A write gets no per-attempt timeout, because aborting an attempt would leave its outcome unknown.
          const attemptMs =
            repeatable && endpoints.all.length > 1 ? Math.min(leftMs(), attemptLimit.timeoutMs()) : leftMs();
          const sentMs = clock.monotonicMs();
          const response = await attempt(call, endpoint, attemptMs);
          if (call.needsLeader) noteAnswer(endpoint, sentMs);
          return response;
        } catch (error) {
          if (!isPassing(error)) throw verdict(error, repeatable);
          if (limits?.signal?.aborted === true) throw verdict(error, repeatable);
          const setback = setbackOf(error);
          const isBusy = setback === 'busy';
          // A member that reports a change of leader follows the new one, whereas the next endpoint may be the dead one.
          const stays = isBusy ? ++refusals % refusalsPerEndpoint !== 0 : setback === 'leaderChanged';
          if (!stays && !moved.aborted) endpoints.failed(endpoint, error.message);
          if (!repeatable && mayHaveHappened(error)) throw verdict(error, repeatable);
          // Back off only after a refusal, or a full round of endpoints.
          backoff ??= createBackoff({ initialMs: 20, maxMs: 250 }, randomness);
          const pauseMs = isBusy || attempts % endpoints.all.length === 0 ? backoff.nextMs() : 0;
          const failure = error.status === StatusCode.DEADLINE_EXCEEDED ? (lasting ?? error) : error;
          if (pauseMs >= leftMs()) throw verdict(failure, repeatable);
          // oxlint-disable-next-line mechanisms/no-sleep-loop -- it pauses only after a whole round of endpoints, within the call's deadline
          if (pauseMs > 0) await sleep(clock, pauseMs, limits?.signal);
          if (leftMs() < timeoutMs / 2) lasting = failure;
        }
      }
    },
    async callOn(name, call) {
      throwIfAborted(call.limits?.signal);
      try {
        const timeoutMs = call.limits?.timeoutMs ?? options.timeoutMs;
        return await attempt(call, endpoints.named(name), timeoutMs);
      } catch (error) {
        throw verdict(error, call.repeatable);
      }
    },
  };
}

/** Waits for a connection, but gives up when the client moves on, because a dead machine takes seconds to time out. */
function unlessMoved(connecting: Promise<void>, moved: AbortSignal): Promise<void> {
  return unlessAborted(connecting, moved).catch((error: unknown) => {
    if (!moved.aborted) throw error;
    throw new RpcError(StatusCode.UNAVAILABLE, 'the client has moved to another endpoint', { wasNeverSent: true });
  });
}

async function attemptLoggedIn<Res>(
  login: Login,
  call: UnaryCall<Res>,
  endpoint: Endpoint,
  options: CallOptions,
): Promise<Res> {
  const authorized = await login.authorize(endpoint, options);
  try {
    return await call.attempt(endpoint, authorized);
  } catch (error) {
    if (!isStaleToken(error)) throw error;
    login.discard(endpoint, authorized);
    return await call.attempt(endpoint, await login.authorize(endpoint, options));
  }
}

function throwIfAborted(signal: AbortSignal | undefined): void {
  if (signal?.aborted === true) throw new OperatingError('ETCD_CANCELLED', 'the call was canceled before it was sent');
}

function verdict(error: unknown, repeatable: boolean): OperatingError {
  if (!repeatable && error instanceof RpcError && mayHaveHappened(error)) return unknownOutcome(error);
  return toOperatingError(error);
}
