/** Streams and connections that a client abandons end after a while; calls that may take long go on. A call is refused before its request is read. */
import t from 'tap';
import {
  type Handlers,
  RpcError,
  StatusCode,
  createRpcServer,
  kvService,
  pushStreamHandler,
  watchService,
} from '@flotilla/wire';
import {
  Flag,
  type RawConnection,
  framesToAnswer,
  connectRaw,
  data,
  goAwayCode,
  headers,
  message,
  preface,
  putFields,
  settings,
} from './support/raw-client.ts';
import { type Teardown, deferred } from './support/rpc-fixture.ts';

const cancel = 8;
const initialWindow = 4;
const hello = Buffer.concat([preface, settings()]);
const watchFields = { ...putFields, ':path': '/etcdserverpb.Watch/Watch' };

interface Opened {
  connect(options?: { readonly stalled?: boolean }): RawConnection;
  /** Calls that are over. */
  readonly over: string[];
}

function open(t: Teardown, kv: Handlers<typeof kvService>, staleMs = 200): Opened {
  const over: string[] = [];
  const server = createRpcServer('flotilla', {
    staleMs,
    admit(context, { path }) {
      if (context.metadata('authorization') === 'none') throw new RpcError(StatusCode.UNAUTHENTICATED, 'who are you?');
      return () => void over.push(path);
    },
  });
  server.add(kvService, kv);
  server.add(watchService, { Watch: pushStreamHandler(() => undefined) });
  // No socket and no timer of a server keeps a process alive.
  const alive = setInterval(() => undefined, 1000);
  t.teardown(async () => {
    clearInterval(alive);
    await server.close(0);
  });
  return { over, connect: (options) => connectRaw(server, options) };
}

t.test('a connection without calls is told to go, one with a quiet stream stays', async (t) => {
  const { connect } = open(t, {});
  const [busy, idle] = [connect(), connect()];
  busy.send(hello, headers(1, watchFields));
  idle.send(hello);
  await idle.until(({ ended }) => ended);
  t.equal(goAwayCode(idle.frames), 0);
  t.notOk(busy.ended);
  t.equal(framesToAnswer(busy.of(1)).reset, undefined);
  busy.close();
});

t.test('a request whose rest does not come is ended, with the seat that it had', async (t) => {
  const { connect, over } = open(t, { Put: () => ({}) });
  const connection = connect();
  connection.send(hello, headers(1), data(1, message(Buffer.alloc(100)).subarray(0, 50), 0));
  t.same(over, []);
  await connection.until(
    ({ frames }) => framesToAnswer(frames.filter(({ streamId }) => streamId === 1)).reset === cancel,
  );
  t.same(over, ['/etcdserverpb.KV/Put']);
  connection.close();
});

t.test('an answer that nobody takes counts until it is ended', async (t) => {
  const answered = deferred();
  const { connect, over } = open(t, {
    Put: () => {
      answered.resolve();
      return { prev_kv: { value: Buffer.alloc(100_000) } };
    },
  });
  const connection = connect();
  connection.send(preface, settings({ [initialWindow]: 10 }), headers(1), data(1, message(Buffer.alloc(0))));
  await answered.promise;
  t.same(over, []);
  await connection.until(
    ({ frames }) => framesToAnswer(frames.filter(({ streamId }) => streamId === 1)).reset === cancel,
  );
  t.same(over, ['/etcdserverpb.KV/Put']);
  connection.close();
});

t.test('a connection that takes nothing at all is cut', async (t) => {
  const { connect } = open(t, { Put: () => ({}) });
  const stalled = connect({ stalled: true });
  stalled.send(hello, headers(1), data(1, message(Buffer.alloc(0))));
  await new Promise<void>((resolve) => {
    const looking = setInterval(() => {
      if (!stalled.ended) return;
      clearInterval(looking);
      resolve();
    }, 10);
  });
  t.ok(stalled.ended);
});

t.test('a call without a credential is refused before its request is read', async (t) => {
  const { connect, over } = open(t, { Put: () => ({}) });
  const connection = connect();
  connection.send(hello, headers(1, { ...putFields, authorization: 'none' }, Flag.END_HEADERS));
  await connection.until((present) => framesToAnswer(present.of(1)).ended);
  const { fields } = framesToAnswer(connection.of(1));
  t.match(fields, { 'grpc-status': '16', 'grpc-message': 'who are you?' });
  t.same(over, []);
  connection.close();
});
