/** Tests when the primary of an API server starts and stops workers, with fake workers and a manual clock. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setImmediate as turn } from 'node:timers/promises';
import { createManualClock, silentLogger } from '@flotilla/base';
import { buildCounter } from '@flotilla/base/metrics';
import t from 'tap';
import { Primary, type WorkerProcess } from '../../dist/processes/primary.js';
import { isWholeClientHello } from '../../dist/rest/client-hello.js';
import { rememberProgram } from '../../dist/server/processes.js';
import { exceeded, refuseIf, testBoundaries } from '@flotilla/base/test/support/boundaries';

const gibibyte = 1024 ** 3;

async function startPrimary({
  cores = 8,
  availableBytes = 16 * gibibyte,
  memoryLimitBytes = Infinity,
  fixedSize = 0,
  firstEnds = '',
} = {}) {
  const clock = createManualClock();
  const losses: string[] = [];
  const machine = { load: 0, workersHang: false };
  const workers: { state: WorkerProcess['state']; connections: number; shed: string[]; size: number }[] = [];
  const startWorker = () => {
    const worker = {
      state: 'ready' as WorkerProcess['state'],
      connections: 0,
      shed: [] as string[],
      size: 1,
      ready: Promise.resolve(),
      acceptor: { accept: () => Promise.resolve(++worker.connections > 0) },
      close: () => Promise.resolve(void (worker.state = 'stopped')),
      call(name: string, argument: never) {
        if (machine.workersHang) return new Promise(() => undefined);
        if (name === 'shedConnections') worker.shed.push(argument);
        if (name === 'resize') worker.size = argument;
        const metrics = [buildCounter('requests_total', '', 2)];
        return Promise.resolve(name === 'metrics' ? metrics : { load: machine.load, connections: worker.connections });
      },
    };
    if (firstEnds && workers.length === 0)
      Object.assign(worker, { state: firstEnds, ready: Promise.reject(new Error(firstEnds)) });
    workers.push(worker);
    return worker as unknown as WorkerProcess;
  };
  const primary = new Primary({
    fixedSize: fixedSize || undefined,
    startWorker,
    measureLoad: () => machine.load,
    capacity: () => ({ cores, availableBytes, memoryLimitBytes, ownBytes: gibibyte }),
    clock,
    logger: silentLogger,
  });
  await primary.start({
    metrics: () => Promise.resolve([buildCounter('requests_total', '', 1)]),
    auditLog: { reportLoss: (reason: string) => void losses.push(reason) } as never,
    manifests: () => [],
    countConnections: () => 0,
    shedConnections: () => undefined,
  });
  const run = async (load: number, seconds: number) => {
    machine.load = load;
    for (let second = 0; second < seconds; second++) {
      for (let i = 0; i < 1000 * load; i++) primary.onRequest();
      await clock.advance(1000);
      await turn();
    }
  };
  const connect = async () => primary.handOver(new Socket(), { received: Buffer.alloc(0), maxPerClient: undefined });
  return { primary, machine, workers, losses, run, connect };
}

t.test('a busy API server adds processes up to what its cores and memory allow', async (t) => {
  for (const [machine, size] of [
    [{ cores: 3.9 }, 1],
    [{ cores: 4 }, 2],
    [{ cores: 15 }, 7],
    [{ cores: 18 }, 8],
    [{ availableBytes: 2.75 * gibibyte }, 1],
    [{ availableBytes: 2.75 * gibibyte + 1 }, 4],
    [{ memoryLimitBytes: 3.5 * gibibyte - 1 }, 1],
    [{ memoryLimitBytes: 3.5 * gibibyte }, 2],
  ] as const) {
    const { primary, workers, run } = await startPrimary(machine);
    await run(0.9, 60);
    t.equal(primary.size(), size, JSON.stringify(machine));
    t.same(
      workers.map((worker) => worker.size),
      Array(size - 1).fill(size),
    );
  }
});

t.test('neither a short burst nor a moderate load starts a worker', async (t) => {
  const { workers, run } = await startPrimary();
  await run(1, 2);
  await run(0.5, 60);
  await run(1, 2);
  t.same(workers, []);
});

t.test('an idle worker gets no new connections, and is stopped only after its last one', async (t) => {
  const { primary, workers, run, connect } = await startPrimary({ cores: 4 });
  await run(0.9, 5);
  t.same([await connect(), await connect(), await connect()], [true, false, true]);
  await run(0, 120);
  t.match(workers, [{ state: 'ready', connections: 2 }]);
  t.equal(workers[0]?.shed.at(-1), 'all');
  t.same([await connect(), await connect()], [false, false]);
  await run(0.9, 5);
  t.same(new Set([await connect(), await connect()]), new Set([false, true]), 'it serves again when the load returns');
  t.equal(workers.length, 1);
  await run(0, 120);
  for (const worker of workers) worker.connections = 0;
  await run(0, 3);
  t.equal(workers[0]?.state, 'stopped');
  t.equal(primary.size(), 1);
});

t.test('short spikes of the load keep no worker', async (t) => {
  const { workers, run } = await startPrimary({ cores: 4 });
  await run(0.9, 5);
  for (let round = 0; round < 12; round++) {
    await run(0.5, 1);
    await run(0, 9);
  }
  t.match(workers, [{ state: 'stopped' }]);
});

t.test('a worker that has died is replaced, and one that failed to start only after a pause', async (t) => {
  const { workers, run } = await startPrimary({ cores: 4 });
  await run(0.9, 5);
  Object.assign(workers[0] ?? {}, { state: 'ended' });
  await run(0.9, 5);
  t.equal(workers.length, 2);
  Object.assign(workers[1] ?? {}, { state: 'failed' });
  await run(0.9, 50);
  t.equal(workers.length, 2);
  await run(0.9, 20);
  t.equal(workers.length, 3);
});

t.test(
  "a worker that is killed during the server's start is replaced, but its own failure fails the start",
  async (t) => {
    const { primary, run } = await startPrimary({ fixedSize: 3, firstEnds: 'ended' });
    await run(0, 3);
    t.equal(primary.size(), 3);
    await t.rejects(startPrimary({ fixedSize: 3, firstEnds: 'failed' }), { message: 'failed' });
  },
);

t.test('an audit loss is reported for a worker that has died, but not for one that has exited with 0', async (t) => {
  const { workers, losses, run } = await startPrimary({ fixedSize: 2 });
  Object.assign(workers[0] ?? {}, { state: 'ended', exitCode: 0 });
  await run(0, 2);
  t.same(losses, []);
  Object.assign(workers[1] ?? {}, { state: 'ended' });
  await run(0, 2);
  t.match(losses, [/worker 1 has died/u]);
});

t.test('a worker that hangs gets no new connections until it answers again', async (t) => {
  const { machine, run, connect } = await startPrimary({ cores: 4 });
  await run(0.9, 5);
  machine.workersHang = true;
  await run(0.9, 7);
  t.same([await connect(), await connect()], [false, false]);
  machine.workersHang = false;
  await run(0.9, 7);
  t.same(new Set([await connect(), await connect()]), new Set([false, true]));
});

t.test('a worker that keeps hanging is ended, so that its clients connect anew', async (t) => {
  const { machine, workers, run } = await startPrimary({ cores: 4 });
  await run(0.9, 5);
  machine.workersHang = true;
  await run(0.9, 20);
  t.equal(workers[0]?.state, 'ready');
  await run(0.9, 20);
  t.equal(workers[0]?.state, 'stopped');
});

t.test("the metrics have each worker's series under a label", async (t) => {
  const { primary, run } = await startPrimary({ cores: 4 });
  await run(0.9, 5);
  t.same(await primary.metrics(), [
    buildCounter('requests_total', '', [{ value: 1 }, { value: 2, labels: { worker: '1' } }]),
  ]);
});

t.test('no worker starts once the program is replaced', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'flotilla-processes-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const file = join(directory, 'bundle.js');
  writeFileSync(file, 'old');
  const assertUnchanged = rememberProgram(file);
  writeFileSync(join(directory, 'another'), '');
  t.doesNotThrow(assertUnchanged);
  rmSync(file);
  t.throws(assertUnchanged, /bundle\.js has changed/);
});

t.test('only a connection whose client waits for an answer is handed over', async (t) => {
  const hello = Buffer.from([22, 3, 1, 0, 6, 1, 0, 0, 2, 3, 3]);
  t.ok(isWholeClientHello(hello));
  for (let length = 0; length < hello.length; length++) t.notOk(isWholeClientHello(hello.subarray(0, length)));
  t.notOk(isWholeClientHello(Buffer.concat([hello, hello])));
  t.notOk(isWholeClientHello(Buffer.from(hello).fill(9, 8, 9)), 'a message that continues in another record');
  t.notOk(isWholeClientHello(Buffer.from('GET / HTTP/1.1\r\n\r\n')));
});

async function startWithWorker() {
  const started = await startPrimary({ cores: 4 });
  await started.run(0.9, 3);
  return started;
}

testBoundaries(t, {
  'the percent of load that starts no worker': {
    limit: 60,
    async attempt(percent) {
      const { workers, run } = await startPrimary();
      await run(percent / 100, 10);
      refuseIf(workers.length > 0);
    },
    refusal: exceeded,
  },
  'the busy seconds that start no worker': {
    limit: 2,
    async attempt(seconds) {
      const { workers, run } = await startPrimary();
      await run(1, seconds);
      refuseIf(workers.length > 0);
    },
    refusal: exceeded,
  },
  'the calm seconds for which a worker still gets connections': {
    limit: 59,
    async attempt(seconds) {
      const { run, connect } = await startWithWorker();
      await run(0, seconds);
      refuseIf(!(await connect()));
    },
    refusal: exceeded,
  },
  // The first question that a worker doesn't answer comes up to a second after it has begun to hang.
  'the seconds for which a hanging worker still gets connections': {
    limit: 5,
    async attempt(seconds) {
      const { machine, run, connect } = await startWithWorker();
      machine.workersHang = true;
      await run(0.9, seconds);
      refuseIf(!(await connect()));
    },
    refusal: exceeded,
  },
  'the seconds for which a worker may hang': {
    limit: 29,
    async attempt(seconds) {
      const { machine, workers, run } = await startWithWorker();
      machine.workersHang = true;
      await run(0.9, seconds);
      refuseIf(workers[0]?.state === 'stopped');
    },
    refusal: exceeded,
  },
});
