/** A test client for all gRPC services of one member, and functions that format responses as text for assertions. */
import { markHandled } from '@flotilla/base';
import {
  type CallOptions,
  type ChannelTls,
  StatusCode,
  authService,
  clampInteger,
  clusterService,
  connectService,
  electionService,
  type etcdserverpb,
  healthService,
  isRpcError,
  kvService,
  leaseService,
  lockService,
  maintenanceService,
  openChannel,
  watchService,
  largestMessageBytes,
} from '@flotilla/wire';

export type Client = ReturnType<typeof connect>;

export function connect(target: string, tls?: ChannelTls) {
  const channel = openChannel({
    target,
    maxReceiveBytes: largestMessageBytes,
    keepaliveMs: 3_600_000,
    ...(tls && { tls }),
  });
  return {
    target,
    kv: connectService(channel, kvService),
    watch: connectService(channel, watchService),
    lease: connectService(channel, leaseService),
    cluster: connectService(channel, clusterService),
    maintenance: connectService(channel, maintenanceService),
    auth: connectService(channel, authService),
    lock: connectService(channel, lockService),
    election: connectService(channel, electionService),
    health: connectService(channel, healthService),
    close: () => channel.close(),
  };
}

export const bytes = (text: string): Uint8Array => Buffer.from(text, 'latin1');

export const text = (value: Uint8Array | null | undefined): string => Buffer.from(value ?? []).toString('latin1');

export const number = clampInteger;

/** Formats a key-value as `key=value create/mod/version`, with the revisions relative to `base`. */
export function kvText(
  kv: NonNullable<etcdserverpb.RangeResponse['kvs'][number]> | null | undefined,
  base = 0,
): string {
  if (!kv) return 'none';
  const [create, mod] = [number(kv.create_revision), number(kv.mod_revision)].map((revision) =>
    revision === 0 ? 0 : revision - base,
  );
  return `${text(kv.key)}=${text(kv.value)} ${create}/${mod}/${number(kv.version)}`;
}

/** A bidirectional gRPC stream on which a test sends requests and reads responses one at a time. */
export interface Stream<Request, Response> {
  ask(request: Request): void;
  next(): Promise<Response>;
  /** Half-closes the stream: no more requests follow, but responses can still be read. */
  end(): void;
  close(): void;
}

export function openStream<Request, Response>(
  call: (requests: AsyncIterable<Request>, options: CallOptions) => AsyncIterable<Response>,
  options: CallOptions = {},
): Stream<Request, Response> {
  const abort = new AbortController();
  const waiting: Request[] = [];
  let over = false;
  let wake: (() => void) | undefined;
  async function* requests(): AsyncGenerator<Request, void> {
    for (;;) {
      const request = waiting.shift();
      if (request !== undefined) yield request;
      else if (over) return;
      else await new Promise<void>((resolve) => (wake = resolve));
    }
  }
  const responses = call(requests(), { ...options, signal: abort.signal })[Symbol.asyncIterator]();
  // Read eagerly, because the call only starts with the first read of its responses.
  let first: Promise<IteratorResult<Response>> | undefined = responses.next();
  markHandled(first);
  const end = (): void => {
    over = true;
    wake?.();
  };
  return {
    ask(request) {
      waiting.push(request);
      wake?.();
    },
    async next() {
      const result = await (first ?? responses.next());
      first = undefined;
      if (result.done === true) throw new Error('the stream ended');
      return result.value;
    },
    end,
    close() {
      end();
      abort.abort();
      // Read once more to finish the iterator. Any error other than the cancellation is unexpected.
      void responses.next().catch((error: unknown) => {
        if (!isRpcError(error, StatusCode.CANCELLED)) throw error;
      });
    },
  };
}

/** Formats a watch response as text: its watch id, its flags and its events, with revisions relative to `base`. */
export function watchText(response: etcdserverpb.WatchResponse, base = 0): string {
  const compacted = number(response.compact_revision);
  const parts = [
    `#${number(response.watch_id)}`,
    response.created ? 'created' : '',
    response.canceled ? 'canceled' : '',
    response.fragment ? 'fragment' : '',
    response.cancel_reason,
    compacted > 0 ? `compacted ${compacted - base}` : '',
    ...response.events.map(({ type, kv, prev_kv }) => {
      const before = prev_kv ? ` <${kvText(prev_kv, base)}>` : '';
      return `${type === 1 ? '-' : '+'}${kvText(kv, base)}${before}`;
    }),
  ];
  return parts.filter(Boolean).join(' ');
}
