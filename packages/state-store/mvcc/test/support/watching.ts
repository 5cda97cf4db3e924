/**
 * Helpers for watch tests. They let a test decide when lagging watchers catch up, one slice of work at a time, and read
 * a watch stream one response at a time.
 */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { ClientBudget, seededRandomness } from '@flotilla/base';
import { Encoded, type EncodedRun, etcdserverpb } from '@flotilla/wire';
import {
  ReadScheduler,
  type Store,
  type WatchHub,
  type WatchHubOptions,
  type WatchStream,
  createWatchHub,
} from '@flotilla/mvcc';
import { createTestClock } from './test-clock.ts';

export type WatchResponse = etcdserverpb.WatchResponse;

export interface TestStream {
  readonly stream: WatchStream;
  /** Undefined while the Watch call is open. After it has ended, this holds the error, if there was one. */
  readonly ended: { readonly error: Error | undefined } | undefined;
  create(request: etcdserverpb.WatchCreateRequest.$Properties): void;
  cancel(id: number): void;
  requestProgress(): void;
  /** Reads the next response, or returns undefined if none is ready. */
  next(): Promise<WatchResponse | undefined>;
  /** Reads all responses that are ready. */
  all(): Promise<WatchResponse[]>;
}

export function createTestHub(
  store: Store,
  { budgetBytes = Infinity, ...options }: Partial<WatchHubOptions> & { budgetBytes?: number } = {},
) {
  const clock = createTestClock();
  const budget = new ClientBudget({ maxBytes: budgetBytes, clock });
  const slices: (() => void)[] = [];
  const hub: WatchHub = createWatchHub(store, {
    clock,
    scheduler: new ReadScheduler({ budget, nextSlice: () => nextTurn() }),
    randomness: seededRandomness(1),
    defer: (slice) => slices.push(slice),
    onFailure: (error) => {
      throw error;
    },
    ...options,
  });
  return {
    hub,
    clock,
    budget,
    /**
     * Runs the next pending slice of the work that sends past events to lagging watchers. Returns false if there was
     * none.
     */
    runSlice(): boolean {
      const slice = slices.shift();
      slice?.();
      return slice !== undefined;
    },
    runSlices(): void {
      while (this.runSlice()) continue;
    },
    open: (maxFragmentBytes = 2 * 1024 * 1024) => openTestStream(hub, maxFragmentBytes),
  };
}

function openTestStream(hub: WatchHub, maxFragmentBytes: number): TestStream {
  const header = () => ({ clusterId: 11n, memberId: 12n, raftTerm: 3 });
  const sink = createPulledSink();
  const stream = hub.openStream({ header, maxFragmentBytes, sink });
  const next = async (): Promise<WatchResponse | undefined> => {
    const response = sink.take();
    // Wait for one iteration of the event loop, so that the stream can write its next queued response to the sink.
    await new Promise((resolve) => setImmediate(resolve));
    return response && decoded(response);
  };
  return {
    stream,
    get ended() {
      return sink.ended;
    },
    create: (request) => stream.receive({ create_request: request }),
    cancel: (watch_id) => stream.receive({ cancel_request: { watch_id } }),
    requestProgress: () => stream.receive({ progress_request: {} }),
    next,
    async all() {
      const found: WatchResponse[] = [];
      for (let response = await next(); response; response = await next()) found.push(response);
      return found;
    },
  };
}

type Response = etcdserverpb.WatchResponse.$Properties | Encoded;

/** Creates a response sink that holds one response, and applies backpressure until the test takes that response. */
function createPulledSink() {
  let held: Response | undefined;
  let ended: { readonly error: Error | undefined } | undefined;
  let drained = (): void => undefined;
  return {
    get ended() {
      return ended;
    },
    take(): Response | undefined {
      const response = held;
      held = undefined;
      if (response) drained();
      return response;
    },
    write(response: Response): boolean {
      if (held) throw new Error('a response was written before the sink had drained');
      held = response;
      return false;
    },
    drained: () =>
      new Promise<void>((resolve) => {
        drained = resolve;
      }),
    end(error?: Error): void {
      ended ??= { error };
    },
  };
}

/**
 * Creates a response sink that accepts every response without backpressure, whether it is written singly or in a batch.
 */
export function createOpenSink() {
  const responses: WatchResponse[] = [];
  let runCount = 0;
  return {
    responses,
    get runCount() {
      return runCount;
    },
    write(response: Response): boolean {
      responses.push(decoded(response));
      return true;
    },
    writeRun({ head, middles, tail }: EncodedRun): boolean {
      runCount++;
      for (const middle of middles) this.write(new Encoded(Buffer.concat([head, middle, tail])));
      return true;
    },
    drained: () => Promise.resolve(),
    end: () => undefined,
  };
}

function decoded(response: etcdserverpb.WatchResponse.$Properties | Encoded): WatchResponse {
  const { WatchResponse: type } = etcdserverpb;
  return type.decode(response instanceof Encoded ? response.bytes : type.encode(response).finish());
}
