/**
 * Tests that the gRPC server times out streams and connections that a client has abandoned, but not long-running calls.
 * Also tests that it rejects an unauthenticated call before it reads the request body.
 */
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
  /** The method paths of the calls that the server has admitted and that have since ended. */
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
  // This timer keeps the test process alive, because there is no real socket and the server's timers are unreferenced.
  const alive = setInterval(() => undefined, 1000);
  t.teardown(async () => {
    clearInterval(alive);
    await server.close(0);
  });
  return { over, connect: (options) => connectRaw(server, options) };
}

t.test(
  'the gRPC server sends GOAWAY on a connection without calls, but keeps a connection that has an idle stream',
  async (t) => {
    const { connect } = open(t, {});
    const [busy, idle] = [connect(), connect()];
    busy.send(hello, headers(1, watchFields));
    idle.send(hello);
    await idle.until(({ ended }) => ended);
    t.equal(goAwayCode(idle.frames), 0);
    t.notOk(busy.ended);
    t.equal(framesToAnswer(busy.of(1)).reset, undefined);
    busy.close();
  },
);

t.test(
  'the gRPC server cancels a call whose request stays incomplete, and stops counting the call as in flight',
  async (t) => {
    const { connect, over } = open(t, { Put: () => ({}) });
    const connection = connect();
    connection.send(hello, headers(1), data(1, message(Buffer.alloc(100)).subarray(0, 50), 0));
    t.same(over, []);
    await connection.until(
      ({ frames }) => framesToAnswer(frames.filter(({ streamId }) => streamId === 1)).reset === cancel,
    );
    t.same(over, ['/etcdserverpb.KV/Put']);
    connection.close();
  },
);

t.test(
  'a call whose response the client does not read counts as in flight until the gRPC server cancels the call',
  async (t) => {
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
  },
);

t.test('the gRPC server closes a connection on which the client reads nothing at all', async (t) => {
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

t.test('the gRPC server rejects a call without credentials before it reads the request body', async (t) => {
  const { connect, over } = open(t, { Put: () => ({}) });
  const connection = connect();
  connection.send(hello, headers(1, { ...putFields, authorization: 'none' }, Flag.END_HEADERS));
  await connection.until((present) => framesToAnswer(present.of(1)).ended);
  const { fields } = framesToAnswer(connection.of(1));
  t.match(fields, { 'grpc-status': '16', 'grpc-message': 'who are you?' });
  t.same(over, []);
  connection.close();
});
