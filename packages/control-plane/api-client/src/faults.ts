/** Injects faults between one client and its API server, for tests. The server and other clients are not affected. */
import { ApiError, statusCodes } from '@flotilla/api';
import { type Clock, OperatingError, findUnknownOptions, systemClock, unlessAborted } from '@flotilla/base';
import { type ApiClient, type ResourceType, clientOver } from './client/client.ts';
import type { ElectionService } from './transport/election-service.ts';
import { apiUnreachableError } from './transport/errors.ts';
import type { CallOptions, ResourceRef, Transport } from './transport/transport.ts';

export type CallVerb = 'get' | 'list' | 'watch' | 'create' | 'update' | 'patch' | 'delete';

/** Selects API calls. Default: all calls for objects, but not those of Flotilla's election service. */
export interface CallSelector {
  /** `apply` counts as `patch`, and `updateStatus` as `update`. */
  readonly verbs?: readonly CallVerb[] | undefined;
  readonly kind?: ResourceType | undefined;
  /** The number of calls after which the fault ends by itself. Default: unlimited. */
  readonly times?: number | undefined;
}

export interface CallFailure extends CallSelector {
  /** The HTTP status, such as 409 for a conflict. Default: 500. */
  readonly code?: number | undefined;
}

/** Each method starts a fault, and returns the function that ends it. */
export interface ClientFaults {
  /** Fails the selected calls with an `ApiError`, without sending them. */
  failCalls(failure?: CallFailure): () => void;
  /** Holds the selected calls until the fault ends or their signal is aborted. */
  hangCalls(selector?: CallSelector): () => void;
  /** Fails all calls and open watches with `API_UNREACHABLE`. A leader notices that its lease has expired. */
  cutOff(): () => void;
  /**
   * Holds all calls, responses and timers, as in a stopped process. A leader loses its lease without noticing, and
   * sends its pending writes when the fault ends.
   */
  pause(): () => void;
}

export interface FaultyClient extends ClientFaults {
  readonly client: ApiClient;
  /** The clock to give a controller, so that `pause` stops its timers. */
  readonly clock: Clock;
}

type Fault =
  | { readonly type: 'cut-off' | 'pause' }
  | (CallFailure & { readonly type: 'fail' | 'hang'; remaining: number });
type Call = CallOptions & { readonly verb?: CallVerb; readonly ref?: ResourceRef };
/** The faults in effect, each with a promise that resolves when it ends. */
type Faults = Map<Fault, Promise<void>>;

const allVerbs: readonly CallVerb[] = ['get', 'list', 'watch', 'create', 'update', 'patch', 'delete'];
const cutOffError = (): Error => apiUnreachableError('of the test', 'the client is cut off');

/**
 * Returns a client that shares the connection of `client`, and the methods that make it fail.
 * @param onResult called with the outcome of each call for objects that was sent
 */
export function withFaults(
  client: ApiClient,
  onResult?: (call: { readonly verb: CallVerb; readonly ref: ResourceRef }, error?: unknown) => void,
): FaultyClient {
  const faults: Faults = new Map();
  /** Breaks the calls that are in flight. */
  const breakers = new Set<() => void>();
  const start = (fault: Fault): (() => void) => {
    let end: () => void;
    faults.set(fault, new Promise((resolve) => (end = resolve)));
    if (fault.type === 'cut-off') for (const cut of breakers) cut();
    return () => (faults.delete(fault), end());
  };
  /** Returns the signal for a call that is being sent, and the function to call with its outcome. */
  const open = ({ signal, verb, ref }: Call) => {
    const broken = new AbortController();
    const cut = (): void => broken.abort();
    if (signal?.aborted) cut();
    signal?.addEventListener('abort', cut);
    breakers.add(cut);
    const finish = async (error?: unknown): Promise<void> => {
      breakers.delete(cut);
      signal?.removeEventListener('abort', cut);
      if (verb && ref) onResult?.({ verb, ref }, error);
      await untilResumed(faults);
      if (broken.signal.aborted && !signal?.aborted) throw cutOffError();
    };
    return { signal: broken.signal, finish };
  };
  const send: Interceptor['send'] = async (call, work) => {
    await admit(faults, call);
    const { signal, finish } = open(call);
    const [outcome] = await Promise.allSettled([work(signal)]);
    await finish(outcome.status === 'rejected' ? outcome.reason : undefined);
    if (outcome.status === 'rejected') throw outcome.reason;
    return outcome.value;
  };
  const stream: Interceptor['stream'] = async function* (call, work) {
    await admit(faults, call);
    const { signal, finish } = open(call);
    let failure: unknown;
    try {
      for await (const item of work(signal)) yield await untilResumed(faults).then(() => item);
    } catch (error) {
      throw (failure = error);
    } finally {
      await finish(failure);
    }
  };
  const transport = interceptTransport(client.transport, { send, stream, faults });
  return {
    client: clientOver(transport, { fieldManager: 'flotilla-test', fence: client.fence }),
    clock: pausableClock(faults),
    failCalls: (failure = {}) => start(toFault('fail', failure)),
    hangCalls: (selector = {}) => start(toFault('hang', selector)),
    cutOff: () => start({ type: 'cut-off' }),
    pause: () => start({ type: 'pause' }),
  };
}

function toFault(type: 'fail' | 'hang', options: CallFailure): Fault {
  const { verbs = [], kind, times = Infinity, code = 500 } = options;
  const problems = findUnknownOptions(options, [
    'verbs',
    'kind',
    'times',
    ...(type === 'fail' ? ['code' as const] : []),
  ]);
  if (!Array.isArray(verbs) || verbs.some((verb: CallVerb) => !allVerbs.includes(verb)))
    problems.push(`verbs: expected a list of ${allVerbs.join(', ')}`);
  if (kind !== undefined && typeof kind.plural !== 'string') problems.push('kind: expected a kind, such as pods');
  if (!(times >= 1)) problems.push('times: expected 1 or more');
  if (!(code >= 400 && code < 600)) problems.push('code: expected an HTTP status from 400 to 599');
  if (problems.length > 0) throw new OperatingError('INVALID_OPTIONS', problems.join('\n'));
  return { ...options, type, remaining: times };
}

const findPause = (faults: Faults) => [...faults].find(([{ type }]) => type === 'pause')?.[1];

async function untilResumed(faults: Faults): Promise<void> {
  for (let pause = findPause(faults); pause; pause = findPause(faults)) await pause;
}

/** Resolves when a call may be sent, or throws its injected error. */
async function admit(faults: Faults, { verb, ref, signal }: Call): Promise<void> {
  await untilResumed(faults);
  for (const [fault, ended] of faults) {
    if (fault.type === 'cut-off') throw cutOffError();
    if (!('remaining' in fault) || !verb || !ref) continue;
    const { verbs = allVerbs, kind, code = 500 } = fault;
    if (!verbs.includes(verb) || (kind && (kind.group !== ref.group || kind.plural !== ref.resource))) continue;
    if (fault.remaining-- < 1) continue;
    if (fault.type === 'fail') throw injectedError(code, `injected failure of ${verb} ${ref.resource}`);
    await unlessAborted(ended, signal);
  }
}

function injectedError(code: number, message: string): ApiError {
  const usual: Readonly<Record<number, string>> = { 409: 'Conflict', 500: 'InternalError' };
  const reason = usual[code] ?? Object.entries(statusCodes).find(([, one]) => one === code)?.[0];
  const status = { kind: 'Status', apiVersion: 'v1', metadata: {}, status: 'Failure', code, reason, message };
  return new ApiError(status as ApiError['status']);
}

function pausableClock(faults: Faults): Clock {
  return {
    ...systemClock,
    after(delayMs, callback, ...rest) {
      let isCanceled = false;
      // After a pause, the held calls go out before any timer can tell the leader that its lease has expired.
      const fire = (): void => {
        if (isCanceled) return;
        if (findPause(faults)) void untilResumed(faults).then(() => systemClock.after(1, fire));
        else callback();
      };
      const timer = systemClock.after(delayMs, fire, ...rest);
      return { ...timer, cancel: () => ((isCanceled = true), timer.cancel()) };
    },
  };
}

interface Interceptor {
  readonly faults: Faults;
  readonly send: <T>(call: Call, work: (signal: AbortSignal) => Promise<T>) => Promise<T>;
  readonly stream: <T>(call: Call, work: (signal: AbortSignal) => AsyncIterable<T>) => AsyncIterable<T>;
}

/** Batches and raw posts are left out, because they would bypass the faults. */
function interceptTransport(inner: Transport, interceptor: Interceptor): Transport {
  const { send, stream } = interceptor;
  const call = <O extends CallOptions, T>(verb: CallVerb, ref: ResourceRef, options: O, work: (o: O) => Promise<T>) =>
    send({ verb, ref, signal: options.signal }, (signal) => work({ ...options, signal }));
  return {
    protocol: () => inner.protocol(),
    close: () => inner.close(),
    ...(inner.elections && { elections: interceptElections(inner.elections, interceptor) }),
    discover: (options) => send(options, (signal) => inner.discover({ signal })),
    get: (ref, options) => call('get', ref, options, (own) => inner.get(ref, own)),
    list: (ref, options) => call('list', ref, options, (own) => inner.list(ref, own)),
    watch: (ref, options) =>
      stream({ verb: 'watch', ref, signal: options.signal }, (signal) => inner.watch(ref, { ...options, signal })),
    create: (ref, body, options) => call('create', ref, options, (own) => inner.create(ref, body, own)),
    update: (ref, body, options) => call('update', ref, options, (own) => inner.update(ref, body, own)),
    patch: (ref, body, options) => call('patch', ref, options, (own) => inner.patch(ref, body, own)),
    delete: (ref, body, options) => call('delete', ref, options, (own) => inner.delete(ref, body, own)),
  };
}

/** `access` is left out, because the thread that uses it would keep renewing the lease. */
function interceptElections(inner: ElectionService, { send, stream, faults }: Interceptor): ElectionService {
  const held = async function* (ticks: AsyncIterable<void>): AsyncIterable<void> {
    for await (const _ of ticks) yield await untilResumed(faults);
  };
  return {
    grant: (ttlSeconds, options) => send(options, (signal) => inner.grant(ttlSeconds, { signal })),
    revoke: (lease, options) => send(options, (signal) => inner.revoke(lease, { signal })),
    keepAlive: (lease, ticks, options) => stream(options, (signal) => inner.keepAlive(lease, held(ticks), { signal })),
    campaign: (candidate, options) => send(options, (signal) => inner.campaign(candidate, { signal })),
    readLeader: (name, options) => send(options, (signal) => inner.readLeader(name, { signal })),
  };
}
