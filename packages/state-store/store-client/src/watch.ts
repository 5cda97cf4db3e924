/**
 * Implements a resumable watch on its own gRPC stream. The watch tracks the next revision that it needs, and advances
 * it only past batches that were delivered to the consumer. A lost stream is therefore reopened at that revision
 * without a gap or a duplicate:
 *
 *   created@7 (no start revision) → next 8
 *   events 8, 9                   → next 10
 *   progress@12                   → next 13
 *   fragment of 13, stream lost   → next 13: all of 13 is sent again, and none of it was delivered before
 *
 * The stream is read only as fast as the consumer iterates, so memory use is bounded by the HTTP/2 flow control window.
 */
import {
  type AsyncQueue,
  type Clock,
  type Logger,
  OperatingError,
  type Randomness,
  createAsyncQueue,
  createBackoff,
  errorCodeOf,
  linkSignals,
  sleep,
} from '@flotilla/base';
import { type CallOptions, RpcError, StatusCode, etcdserverpb, type mvccpb, toSafeInteger } from '@flotilla/wire';
import type { Endpoint, Endpoints } from './endpoints.ts';
import { CompactedError, isPassing, toOperatingError } from './errors.ts';
import { toKeyValue, toOptionalKeyValue } from './header.ts';
import { requireSafeInteger, rangeToWire } from './kv-requests.ts';
import { type Login, isStaleToken } from './login.ts';
import type { Watch, WatchBatch, WatchEvent, WatchOptions } from './watch-shapes.ts';

interface WatchParts {
  readonly endpoints: Endpoints;
  readonly login: Login | undefined;
  readonly clock: Clock;
  readonly randomness: Randomness;
  readonly logger: Logger;
}

type Requests = AsyncQueue<etcdserverpb.WatchRequest.$Properties>;

/**
 * Maximum number of requests queued on a watch stream: the create request, and progress requests that have not been
 * sent yet.
 */
const requestCapacity = 16;

const wireFilters = etcdserverpb.WatchCreateRequest.FilterType;

export function openWatch(options: WatchOptions, parts: WatchParts): Watch {
  const { endpoints, login, clock, randomness, logger } = parts;
  const stops = options.signal ? [options.signal, endpoints.closed] : [endpoints.closed];
  let position = { next: requireSafeInteger(options.startRevision ?? 0), created: false };
  let requests: Requests | undefined;

  async function* run(): AsyncGenerator<WatchBatch, void> {
    const backoff = createBackoff({ initialMs: 20, maxMs: 1000 }, randomness);
    let hasFreshToken = false;
    while (!stops.some(({ aborted }) => aborted)) {
      const endpoint = endpoints.current();
      // Reopen the watch when the client switches endpoints, because the old member may hang or learn of commits late.
      const { signal: stay, unlink } = linkSignals([...stops, endpoints.moved]);
      let call: CallOptions = { signal: stay, metadata: { hasleader: 'true' } };
      requests = createAsyncQueue(requestCapacity);
      requests.push({ create_request: createRequest(options, position.next) });
      try {
        if (endpoints.all.length > 1) await endpoint.connect({ timeoutMs: Infinity, signal: stay });
        if (login) call = await login.authorize(endpoint, call);
        for await (const batch of readStream(endpoint, requests, position, call)) {
          backoff.reset();
          yield batch;
        }
      } catch (error) {
        // etcd before 3.5 reports a watch's expired token as a denied permission.
        const needsLogin: boolean =
          !hasFreshToken && (isStaleToken(error) || errorCodeOf(error) === 'ETCD_PERMISSION_DENIED');
        hasFreshToken = needsLogin;
        if (needsLogin) login?.discard(endpoint, call);
        if (stay.aborted || (login && needsLogin)) continue;
        if (!isWorthResuming(error)) throw toOperatingError(error);
        endpoints.failed(endpoint, error.message);
        logger.warn('watch stream lost', { endpoint: endpoint.name, reason: error.message, next: position.next });
      } finally {
        unlink();
        requests.end();
        options.onInterrupted?.();
        if (options.startsOver === true) position = { next: 0, created: false };
      }
      // oxlint-disable-next-line mechanisms/no-sleep-loop -- a generator resumes its stream
      await sleep(clock, backoff.nextMs(), ...stops);
    }
  }

  return {
    [Symbol.asyncIterator]: run,
    requestProgress() {
      requests?.push({ progress_request: {} });
    },
  };
}

interface Position {
  /**
   * The next revision to deliver. For a watch without a start revision, it is 0 until the server has reported its
   * current revision.
   */
  next: number;
  /** Whether the consumer has received the `created` batch. */
  created: boolean;
}

/** Yields the batches of one gRPC stream, reassembling fragments. Advances `position` before it yields each batch. */
async function* readStream(
  endpoint: Endpoint,
  requests: Requests,
  position: Position,
  call: CallOptions,
): AsyncGenerator<WatchBatch, void> {
  const stream = endpoint.watch.Watch(requests, call);
  let fragments: WatchEvent[] = [];
  for await (const response of stream) {
    const revision = toSafeInteger(response.header?.revision);
    if (response.canceled === true) throw cancellation(response);
    if (response.created === true) {
      if (position.next === 0) position.next = revision + 1;
      if (position.created) continue;
      position.created = true;
      yield { type: 'created', revision };
      continue;
    }
    const events = (response.events ?? []).map(eventOf);
    if (response.fragment === true || fragments.length > 0) fragments.push(...events);
    if (response.fragment === true) continue;
    const complete = fragments.length > 0 ? fragments : events;
    fragments = [];
    const last = complete.at(-1);
    if (last) {
      position.next = last.kv.modRevision + 1;
      yield { type: 'events', revision, events: complete };
    } else if (revision >= position.next - 1) {
      position.next = revision + 1;
      yield { type: 'progress', revision };
    }
  }
  throw new RpcError(StatusCode.UNAVAILABLE, 'the server ended the watch stream');
}

function createRequest(options: WatchOptions, next: number): etcdserverpb.WatchCreateRequest.$Properties {
  return {
    ...rangeToWire(options),
    start_revision: next,
    progress_notify: options.progressNotify ?? null,
    prev_kv: options.prevKv ?? null,
    filters: [
      ...(options.noPut === true ? [wireFilters.NOPUT] : []),
      ...(options.noDelete === true ? [wireFilters.NODELETE] : []),
    ],
    fragment: true,
  };
}

/** Returns the error for a response in which the server canceled the watch. */
function cancellation(response: etcdserverpb.WatchResponse): Error {
  const compactRevision = toSafeInteger(response.compact_revision);
  const reason = response.cancel_reason;
  if (compactRevision > 0 || reason === 'etcdserver: mvcc: required revision has been compacted') {
    return new CompactedError(compactRevision);
  }
  if (reason.includes('PermissionDenied')) return new OperatingError('ETCD_PERMISSION_DENIED', reason);
  if (reason.includes('no leader')) return new RpcError(StatusCode.UNAVAILABLE, reason);
  return new OperatingError('ETCD_WATCH_CANCELED', reason === '' ? 'the server canceled the watch' : reason);
}

/** Returns true if the error is a failure of the connection or the member, so that the watch can be resumed. */
function isWorthResuming(error: unknown): error is RpcError {
  return isPassing(error) || (error instanceof RpcError && error.status === StatusCode.UNKNOWN);
}

function eventOf(event: mvccpb.Event.$Properties): WatchEvent {
  return {
    type: event.type === 1 ? 'delete' : 'put',
    kv: toKeyValue(event.kv ?? {}),
    prevKv: toOptionalKeyValue(event.prev_kv),
  };
}
