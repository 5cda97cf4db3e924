/**
 * Tests when the ingress controller's process is started and stopped, and when it starts worker processes and passes
 * connections to them.
 */
import { Socket } from 'node:net';
import { createManualClock, silentLogger } from '@flotilla/base';
import type { Acceptor } from '@flotilla/base/daemon';
import t from 'tap';
import { createIngressDemand } from '../../dist/components/ingress-demand.js';
import { createIngressWorkers } from '../../../../node/ingress/dist/daemon/workers.js';

void t.test(
  "the ingress controller's process is started when the first Ingress appears, and stopped a minute after the last Ingress is deleted",
  async (t) => {
    // Each case lists its steps, and then the expected requests to start (true) or stop (false) the ingress controller.
    // A step is either a new cluster state or a number of seconds to wait.
    const cases = [
      [['has no Ingress'], []],
      [['has an Ingress', 'has an Ingress'], [true]],
      [['has an Ingress', 'has no Ingress', 59], [true]],
      [
        ['has an Ingress', 'has no Ingress', 30, 'has no Ingress', 30],
        [true, false],
      ],
      [
        ['has an Ingress', 'has no Ingress', 30, 'has an Ingress', 600],
        [true, true],
      ],
      [
        ['has an Ingress', 'disabled'],
        [true, false],
      ],
    ] as const;
    for (const [steps, expected] of cases) {
      const [clock, demands] = [createManualClock(), [] as boolean[]];
      const demand = createIngressDemand({ clock, setDemand: ({ isNeeded }) => demands.push(isNeeded) });
      for (const step of steps) {
        if (typeof step === 'number') await clock.advance(step * 1000);
        else demand.update(step);
      }
      t.strictSame(demands, expected, steps.join());
    }
  },
);

/**
 * Creates a fake ingress controller that may start up to two workers. A worker becomes ready when the test calls
 * `makeReady` with a function that accepts its connections.
 */
function openController() {
  const clock = createManualClock();
  const started: { acceptor: Acceptor | undefined; isClosed: boolean }[] = [];
  let [cpuMs, busyPeriods] = [0, 0];
  const startWorker = () => {
    const worker = {
      acceptor: undefined,
      isClosed: false,
      close: () => Promise.resolve(void (worker.isClosed = true)),
    };
    started.push(worker);
    return worker;
  };
  const workers = createIngressWorkers({
    maxWorkers: 2,
    startWorker,
    cpuMs: () => cpuMs,
    onBusy: () => busyPeriods++,
    clock,
    logger: silentLogger,
  });
  return {
    started,
    busyPeriods: () => busyPeriods,
    close: workers.close,
    connect: () => workers.handOver(new Socket(), 'https'),
    /**
     * Simulates two seconds in which the controller uses the fraction `share` of a CPU core, and returns the number of
     * workers started so far.
     */
    async work(share: number): Promise<number> {
      cpuMs += 2000 * share;
      await clock.advance(2000);
      return started.length;
    },
    makeReady: (index: number, accept: Acceptor['accept']) =>
      Object.assign(started[index] ?? {}, { acceptor: { accept, ping: () => Promise.resolve(true) } }),
  };
}

void t.test('a busy ingress controller starts one worker at a time, up to its limit', async (t) => {
  const { started, busyPeriods, connect, work, makeReady, close } = openController();
  t.equal(await work(1), 0, 'its own start is no load');
  await connect();
  t.same([await work(0.5), await work(0.5), await work(0.9), await work(0.9)], [0, 0, 1, 1]);
  makeReady(0, () => Promise.resolve(true));
  t.equal(await work(0.9), 2);
  makeReady(1, () => Promise.resolve(true));
  t.equal(await work(1), 2);
  t.equal(busyPeriods(), 4);
  await close();
  t.same(
    started.map(({ isClosed }) => isClosed),
    [true, true],
  );
});

void t.test(
  'connections are distributed round-robin among the ingress controller and its ready workers, and a stuck worker gets at most 128 of them',
  async (t) => {
    const { connect, work, makeReady } = openController();
    await connect();
    await work(0);
    await work(1);
    t.same([await connect(), await connect()], [false, false], 'the worker is not ready');
    makeReady(0, (_, { isTls }) => Promise.resolve(isTls === true));
    t.same([await connect(), await connect(), await connect(), await connect()], [false, true, false, true]);
    let stuck = 0;
    makeReady(0, () => new Promise(() => stuck++));
    for (let i = 0; i < 1000; i++) void connect();
    t.equal(stuck, 128);
  },
);
