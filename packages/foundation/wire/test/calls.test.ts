/** Tests unary and streaming gRPC calls for every combination of client engine and server implementation. */
import t from 'tap';
import {
  type CallContext,
  type ChannelOptions,
  Encoded,
  RpcError,
  StatusCode,
  connectService,
  etcdserverpb,
  fromId,
  grpcEngines,
  isRpcError,
  kvService,
  openChannel,
  pushStreamHandler,
  rpcServerKinds,
  toId,
  toSafeInteger,
} from '@flotilla/wire';
import {
  type ServiceHandlers,
  type Teardown,
  encode,
  iterate,
  iterateAndHold,
  serve,
  awaitCallStatus,
} from './support/rpc-fixture.ts';

for (const [kind, engine] of rpcServerKinds.flatMap((one) => grpcEngines.map((other) => [one, other] as const))) {
  const pair = `${engine} client, ${kind} server`;
  const start = (test: Teardown, handlers: ServiceHandlers) => serve(test, kind, handlers, { engine });

  t.test(
    `${pair}: a unary gRPC handler receives the decoded request, its encoded bytes and the metadata`,
    async (t) => {
      let seen: { key: string; bytes: Uint8Array; user: string | undefined } | undefined;
      const { kv } = await start(t, {
        kv: {
          Put(request, context: CallContext) {
            seen = {
              key: Buffer.from(request.key).toString(),
              bytes: context.requestBytes,
              user: context.metadata('user'),
            };
            return { header: { revision: 7, member_id: fromId(2n ** 62n) } };
          },
        },
      });
      const response = await kv.Put({ key: encode('a'), value: encode('b') }, { metadata: { user: 'ann' } });
      t.equal(toSafeInteger(response.header?.revision), 7);
      t.equal(toId(response.header?.member_id), 2n ** 62n);
      t.equal(seen?.key, 'a');
      t.equal(seen?.user, 'ann');
      t.same(seen?.bytes, etcdserverpb.PutRequest.encode({ key: encode('a'), value: encode('b') }).finish());
    },
  );

  t.test(`${pair}: a pre-encoded gRPC response reaches the client unchanged`, async (t) => {
    const bytes = etcdserverpb.RangeResponse.encode({ count: 3 }).finish();
    const { kv } = await start(t, { kv: { Range: () => Promise.resolve(new Encoded(bytes)) } });
    t.equal(toSafeInteger((await kv.Range({ key: encode('a') })).count), 3);
  });

  t.test(
    `${pair}: an RpcError thrown by a handler reaches the client with its status, message and trailers`,
    async (t) => {
      const { kv, bugs } = await start(t, {
        kv: {
          Put: () => {
            throw new RpcError(StatusCode.INVALID_ARGUMENT, 'etcdserver: key is not provided', {
              trailers: { 'detail-bin': encode('why') },
            });
          },
        },
      });
      const error = await t.rejects(kv.Put({}), { name: 'RpcError' });
      if (!isRpcError(error)) return t.fail('an RpcError was expected');
      t.equal(error.status, StatusCode.INVALID_ARGUMENT);
      t.equal(error.message, 'etcdserver: key is not provided');
      t.same(error.trailers['detail-bin'], Buffer.from('why'));
      t.same(bugs, []);
    },
  );

  t.test(
    `${pair}: a handler error other than an RpcError fails the call with INTERNAL and is reported as a bug`,
    async (t) => {
      const { kv, bugs } = await start(t, { kv: { Put: () => Promise.reject(new TypeError('oops')) } });
      t.equal(await awaitCallStatus(kv.Put({ key: encode('a') })), StatusCode.INTERNAL);
      t.equal(bugs[0]?.path, '/etcdserverpb.KV/Put');
    },
  );

  t.test(`${pair}: a call to a gRPC method without a handler fails with UNIMPLEMENTED`, async (t) => {
    const { kv } = await start(t, {});
    t.equal(await awaitCallStatus(kv.Compact({ revision: 1 })), StatusCode.UNIMPLEMENTED);
  });

  t.test(
    `${pair}: a call that exceeds its timeout fails with DEADLINE_EXCEEDED and aborts the handler's signal`,
    async (t) => {
      let aborted: Promise<unknown> = Promise.resolve();
      const { kv } = await start(t, {
        kv: {
          Put(_request, { signal }) {
            aborted = new Promise((resolve) => signal.addEventListener('abort', resolve, { once: true }));
            return new Promise(() => undefined);
          },
        },
      });
      t.equal(await awaitCallStatus(kv.Put({ key: encode('a') }, { timeoutMs: 50 })), StatusCode.DEADLINE_EXCEEDED);
      await aborted;
    },
  );

  t.test(`${pair}: a server-streaming call delivers its responses in order and then ends`, async (t) => {
    const { kv } = await start(t, {
      kv: {
        async *RangeStream() {
          for (let count = 1; count <= 3; count++) yield await Promise.resolve({ range_response: { count } });
        },
      },
    });
    const counts: number[] = [];
    for await (const { range_response } of kv.RangeStream({ key: encode('a') })) {
      counts.push(toSafeInteger(range_response?.count));
    }
    t.same(counts, [1, 2, 3]);
  });

  t.test(
    `${pair}: a client that reads slowly applies backpressure to a streaming handler instead of filling memory`,
    async (t) => {
      let produced = 0;
      const total = 2000;
      const blob = new Uint8Array(64 * 1024);
      const { kv } = await start(t, {
        kv: {
          async *RangeStream() {
            for (; produced < total; produced++) {
              yield await Promise.resolve({ range_response: { kvs: [{ key: blob }] } });
            }
          },
        },
      });
      const responses = kv.RangeStream({ key: encode('a') })[Symbol.asyncIterator]();
      await responses.next();
      // Wait until the handler has stopped producing messages, which happens once all buffers are full.
      let before = -1;
      while (produced !== before) {
        before = produced;
        for (let turn = 0; turn < 50; turn++) await new Promise((resolve) => setImmediate(resolve));
      }
      t.ok(produced < total, `${produced} of ${total} messages were produced for one that was read`);
      await responses.return?.(undefined);
    },
  );

  t.test(`${pair}: a bidirectional streaming call delivers a response for each request`, async (t) => {
    const { watch } = await start(t, {
      watch: {
        async *Watch(requests) {
          for await (const request of requests) yield { watch_id: request.cancel_request?.watch_id ?? 0 };
        },
      },
    });
    const ids: number[] = [];
    const requests = iterate({ cancel_request: { watch_id: 4 } }, { cancel_request: { watch_id: 5 } });
    for await (const { watch_id } of watch.Watch(requests)) ids.push(toSafeInteger(watch_id));
    t.same(ids, [4, 5]);
  });

  t.test(
    `${pair}: a callback-style gRPC stream handler receives requests through forEach and writes responses to its sink`,
    async (t) => {
      const { watch, bugs } = await start(t, {
        watch: {
          Watch: pushStreamHandler(async (requests, sink) => {
            await requests.forEach(({ cancel_request }) => sink.write({ watch_id: cancel_request?.watch_id ?? 0 }));
            sink.write(new Encoded(etcdserverpb.WatchResponse.encode({ watch_id: 9 }).finish()));
            sink.end();
          }),
        },
      });
      const ids: number[] = [];
      const requests = iterate({ cancel_request: { watch_id: 4 } }, { cancel_request: { watch_id: 5 } });
      for await (const { watch_id } of watch.Watch(requests)) ids.push(toSafeInteger(watch_id));
      t.same(ids, [4, 5, 9]);
      t.same(bugs, []);
    },
  );

  t.test(
    `${pair}: an error in a callback-style gRPC stream handler ends the call with that error's status`,
    async (t) => {
      const refuse = (): never => {
        throw new RpcError(StatusCode.FAILED_PRECONDITION, 'no');
      };
      const { watch, kv } = await start(t, {
        watch: { Watch: pushStreamHandler(async (requests) => await requests.forEach(refuse)) },
        kv: {
          RangeStream: pushStreamHandler((_request, sink) => sink.end(new RpcError(StatusCode.NOT_FOUND, 'none'))),
        },
      });
      const drain = async (responses: AsyncIterable<unknown>): Promise<void> => {
        for await (const _ of responses) t.fail('no response was expected');
      };
      t.equal(
        await awaitCallStatus(drain(watch.Watch(iterate({ progress_request: {} })))),
        StatusCode.FAILED_PRECONDITION,
      );
      t.equal(await awaitCallStatus(drain(kv.RangeStream({ key: encode('a') }))), StatusCode.NOT_FOUND);
    },
  );

  t.test(
    `${pair}: when the client stops reading a stream, the handler's request iteration ends without an error`,
    async (t) => {
      let finished: () => void = () => undefined;
      const handlerFinished = new Promise<void>((resolve) => {
        finished = resolve;
      });
      const { watch, bugs } = await start(t, {
        watch: {
          async *Watch(requests) {
            for await (const request of requests) yield { watch_id: request.cancel_request?.watch_id ?? 0 };
            finished();
          },
        },
      });
      const controller = new AbortController();
      const requests = iterateAndHold(controller.signal, { cancel_request: { watch_id: 1 } });
      for await (const response of watch.Watch(requests)) {
        t.equal(toSafeInteger(response.watch_id), 1);
        break;
      }
      await handlerFinished;
      controller.abort();
      t.same(bugs, []);
    },
  );

  t.test(`${pair}: aborting the client's signal ends a streaming call with CANCELLED`, async (t) => {
    const { watch } = await start(t, {
      watch: {
        async *Watch(requests) {
          for await (const _request of requests) yield { watch_id: 1 };
        },
      },
    });
    const controller = new AbortController();
    const requests = iterateAndHold(controller.signal, { progress_request: {} });
    const read = async (): Promise<void> => {
      for await (const _response of watch.Watch(requests, { signal: controller.signal })) controller.abort();
    };
    t.equal(await awaitCallStatus(read()), StatusCode.CANCELLED);
  });
}

for (const engine of grpcEngines) {
  const connect = (test: Teardown, options: Omit<ChannelOptions, 'engine' | 'connect' | 'maxFieldBytes'>) => {
    const channel = openChannel({ ...options, engine });
    test.teardown(() => channel.close());
    return connectService(channel, kvService);
  };
  const echo: ServiceHandlers = { kv: { Put: ({ value }) => ({ prev_kv: { value } }) } };

  t.test(
    `${engine}: a gRPC call fails with UNAVAILABLE and names the cause when the connection is refused`,
    async (t) => {
      await t.rejects(connect(t, { target: '127.0.0.1:1' }).Range({ key: encode('a') }), {
        status: StatusCode.UNAVAILABLE,
        message: /^no connection: connect ECONNREFUSED 127\.0\.0\.1:1$/,
      });
    },
  );

  t.test(
    `${engine}: the gRPC client sends the grpc-timeout header, and its user agent names grpc-js only when that library makes the call`,
    async (t) => {
      let seen: readonly (string | undefined)[] = [];
      const Put = (_: unknown, context: CallContext) => {
        seen = [context.metadata('user-agent'), context.metadata('grpc-timeout')];
        return {};
      };
      const { kv } = await serve(t, 'flotilla', { kv: { Put } }, { engine });
      await kv.Put({}, { timeoutMs: 60_000 });
      t.equal(seen[0]?.startsWith('grpc-node-js/') ?? false, engine === 'grpc-js');
      t.equal(seen[1], '60000m');
    },
  );

  t.test(
    `${engine}: the gRPC client rejects responses over 4 MiB unless maxReceiveBytes sets another limit`,
    async (t) => {
      const { kv, port } = await serve(t, 'flotilla', echo, { engine });
      const value = Buffer.alloc(5 * 1024 * 1024);
      t.equal((await kv.Put({ value })).prev_kv?.value?.length, value.length);
      const usual = connect(t, { target: `127.0.0.1:${port}` });
      await t.resolves(usual.Put({ value: value.subarray(0, 4_000_000) }));
      t.equal(await awaitCallStatus(usual.Put({ value })), StatusCode.RESOURCE_EXHAUSTED);
      const limited = connect(t, { target: `127.0.0.1:${port}`, maxReceiveBytes: 1024 });
      t.equal(await awaitCallStatus(limited.Put({ value })), StatusCode.RESOURCE_EXHAUSTED);
      await t.resolves(limited.Put({}));
    },
  );

  t.test(
    `${engine}: the gRPC client ignores proxy environment variables and resolves the target's host name`,
    async (t) => {
      const { port } = await serve(t, 'flotilla', echo);
      const { env } = process;
      process.env = Object.fromEntries(
        ['grpc_proxy', 'https_proxy', 'http_proxy'].map((name) => [name, 'http://127.0.0.1:1']),
      );
      t.teardown(() => void (process.env = env));
      await t.resolves(connect(t, { target: `localhost:${port}` }).Put({}));
    },
  );
}
