/**
 * Unary calls with failover. A read is tried on one endpoint after the other until its time is over. A write is
 * tried again only when the attempt certainly changed nothing: it never left this process, or the server said that
 * it had no leader to propose to. Otherwise nobody knows, and the caller is told so (`ETCD_UNKNOWN_OUTCOME`).
 */
import { type Backoff, type Clock, OperatingError, type Randomness, createBackoff, sleep } from '@flotilla/base';
import { type CallOptions, RpcError, StatusCode } from '@flotilla/wire';
import type { Endpoint, Endpoints } from './endpoints.ts';
import { mayHaveHappened, toOperatingError, unknownOutcome } from './errors.ts';
import type { CallLimits } from './kv-shapes.ts';

export interface UnaryCall<Res> {
  /** Whether it can be repeated freely: reads, and writes whose repetition changes nothing more. */
  readonly repeatable: boolean;
  /** Refuse to be served by a member that knows no leader; false only for reads of a member's own state. */
  readonly needsLeader: boolean;
  attempt(endpoint: Endpoint, options: CallOptions): Promise<Res>;
  readonly limits: CallLimits | undefined;
}

export interface Caller {
  call<Res>(call: UnaryCall<Res>): Promise<Res>;
  /** One attempt on one endpoint. */
  callOn<Res>(endpoint: string, call: UnaryCall<Res>): Promise<Res>;
}

export interface CallerOptions {
  readonly endpoints: Endpoints;
  readonly clock: Clock;
  readonly randomness: Randomness;
  readonly timeoutMs: number;
  readonly attemptTimeoutMs: number;
}

const leaderRequired: Readonly<Record<string, string>> = { hasleader: 'true' };

/** Statuses after which an attempt on another endpoint may succeed. */
const passing: ReadonlySet<StatusCode> = new Set([
  StatusCode.UNAVAILABLE,
  StatusCode.DEADLINE_EXCEEDED,
  StatusCode.INTERNAL,
  StatusCode.CANCELLED,
]);

const rejectedByLearner = 'etcdserver: rpc not supported for learner';

/** Whether the failure says something about the endpoint, so that another one is worth a try. */
export function isPassing(error: unknown): error is RpcError {
  return error instanceof RpcError && (passing.has(error.status) || error.message === rejectedByLearner);
}

export function createCaller(options: CallerOptions): Caller {
  const { endpoints, clock, randomness } = options;

  const attemptOptions = (call: UnaryCall<unknown>, timeoutMs: number): CallOptions => ({
    timeoutMs: Math.max(1, Math.ceil(timeoutMs)),
    signal: call.limits?.signal,
    metadata: call.needsLeader ? leaderRequired : undefined,
  });

  return {
    async call(call) {
      const { repeatable, limits } = call;
      const deadlineMs = clock.monotonicMs() + (limits?.timeoutMs ?? options.timeoutMs);
      const leftMs = (): number => deadlineMs - clock.monotonicMs();
      let backoff: Backoff | undefined;
      for (let attempts = 1; ; attempts++) {
        const endpoint = endpoints.current();
        try {
          if (endpoints.all.length > 1 && !endpoint.isConnected) {
            await endpoint.connect({ timeoutMs: leftMs(), signal: limits?.signal });
          }
          throwIfAborted(limits?.signal);
          // A write has no time limit for the single attempt, because aborting it would leave its outcome unknown.
          const attemptMs =
            repeatable && endpoints.all.length > 1 ? Math.min(leftMs(), options.attemptTimeoutMs) : leftMs();
          return await call.attempt(endpoint, attemptOptions(call, attemptMs));
        } catch (error) {
          if (!isPassing(error)) throw verdict(error, repeatable);
          if (limits?.signal?.aborted === true) throw verdict(error, repeatable);
          endpoints.failed(endpoint, error.message);
          if (!repeatable && mayHaveHappened(error)) throw verdict(error, repeatable);
          // Pause only after every endpoint was tried.
          backoff ??= createBackoff({ initialMs: 20, maxMs: 250 }, randomness);
          const pauseMs = attempts % endpoints.all.length === 0 ? backoff.nextMs() : 0;
          if (pauseMs >= leftMs()) throw verdict(error, repeatable);
          if (pauseMs > 0) await sleep(clock, pauseMs, limits?.signal);
        }
      }
    },
    async callOn(name, call) {
      throwIfAborted(call.limits?.signal);
      try {
        const timeoutMs = call.limits?.timeoutMs ?? options.timeoutMs;
        return await call.attempt(endpoints.named(name), attemptOptions(call, timeoutMs));
      } catch (error) {
        throw verdict(error, call.repeatable);
      }
    },
  };
}

function throwIfAborted(signal: AbortSignal | undefined): void {
  if (signal?.aborted === true) throw new OperatingError('ETCD_CANCELLED', 'the call was canceled before it was sent');
}

function verdict(error: unknown, repeatable: boolean): OperatingError {
  if (!repeatable && error instanceof RpcError && mayHaveHappened(error)) return unknownOutcome(error);
  return toOperatingError(error);
}
