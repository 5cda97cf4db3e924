/**
 * Tests `ContainerWatch`, which derives container events from containerd's container list, with fake lists and a manual
 * clock.
 */
import { getEventListeners } from 'node:events';
import t, { type Test } from 'tap';
import { type AsyncQueue, createAsyncQueue, createManualClock } from '@flotilla/base';
import type { Container, ContainerState, PodSandboxState, PodSandboxStatus } from '@flotilla/cri';
import { RpcError, StatusCode } from '@flotilla/wire';
import { containerd } from '@flotilla/wire/cri';
import { ContainerWatch } from '../../dist/containerd/container-watch.js';
import type { CriClient } from '../../dist/containerd/cri-client.js';
import { collect, recordingLogger } from '../support/fixtures.ts';

const podStatus = (id: string, state: PodSandboxState = 'SANDBOX_READY') => ({ id, state }) as PodSandboxStatus;

/** Creates a `ContainerWatch` over fake lists of sandboxes and containers that the test can modify. */
function openWatch(t: Test) {
  const [clock, stop, { logger, lines }] = [createManualClock(1000), new AbortController(), recordingLogger()];
  t.teardown(() => stop.abort());
  const pods = new Map<string, PodSandboxState>([['p1', 'SANDBOX_READY']]);
  const states = new Map<string, ContainerState>();
  const server = { isDown: false, listedAtMs: [] as number[], statusCalls: 0 };
  const subscriptions: { request: unknown; options: unknown; queue: AsyncQueue<object> }[] = [];
  const subscribe = (request: unknown, options: { signal: AbortSignal }) => {
    const queue = createAsyncQueue<object>(10);
    options.signal.addEventListener('abort', () => queue.fail(new Error('cancelled')));
    subscriptions.push({ request, options, queue });
    return queue;
  };
  const watch = new ContainerWatch({
    client: { events: { Subscribe: subscribe } } as unknown as CriClient,
    containers: {
      listPodSandbox: async () => ({ items: [...pods].map(([id, state]) => podStatus(id, state)) }),
      async podSandboxStatus({ pod_sandbox_id: id }) {
        server.statusCalls++;
        return { status: podStatus(id, pods.get(id)) };
      },
      async listContainers() {
        server.listedAtMs.push(clock.monotonicMs());
        if (server.isDown) throw new Error('containerd is down');
        return { containers: [...states].map(([id, state]) => ({ id, pod_sandbox_id: 'p1', state }) as Container) };
      },
    },
    clock,
    logger,
  });
  const { items } = collect(watch.events(stop.signal));
  const taken = async (): Promise<readonly string[]> => {
    await clock.advance(0);
    return items.splice(0).map((event) => `${event.container_id} ${event.container_event_type.split('_')[1]}`);
  };
  /** Returns the intervals, in milliseconds, between the relists that happened since the previous call. */
  const pauses = (): readonly number[] => {
    const times = server.listedAtMs.splice(0);
    return times.slice(1).map((time, index) => time - (times[index] ?? 0));
  };
  return { watch, clock, stop, lines, pods, states, server, subscriptions, items, taken, pauses };
}

t.test(
  'ContainerWatch reports each container transition once and in order, including those missed between two relists',
  async (t) => {
    const stories: readonly (readonly (readonly [ContainerState | undefined, ...string[]])[])[] = [
      [
        ['CONTAINER_CREATED', 'CREATED'],
        ['CONTAINER_RUNNING', 'STARTED'],
        ['CONTAINER_RUNNING'],
        ['CONTAINER_EXITED', 'STOPPED'],
        [undefined, 'DELETED'],
        [undefined],
      ],
      [['CONTAINER_EXITED', 'CREATED', 'STARTED', 'STOPPED'], ['CONTAINER_RUNNING'], ['CONTAINER_EXITED']],
      [
        ['CONTAINER_RUNNING', 'CREATED', 'STARTED'],
        [undefined, 'STOPPED', 'DELETED'],
      ],
      [
        ['CONTAINER_RUNNING', 'CREATED', 'STARTED'],
        ['CONTAINER_UNKNOWN', 'STOPPED'],
      ],
      [
        ['CONTAINER_CREATED', 'CREATED'],
        [undefined, 'DELETED'],
      ],
    ];
    for (const story of stories) {
      const { watch, states, taken } = openWatch(t);
      for (const [state, ...steps] of story) {
        if (state) states.set('c1', state);
        else states.clear();
        await watch.look();
        t.strictSame(
          await taken(),
          steps.map((step) => `c1 ${step}`),
          state ?? 'gone',
        );
      }
    }
  },
);

t.test(
  "ContainerWatch tracks running containers and their sandboxes, and does not fetch a sandbox's status again on a relist",
  async (t) => {
    const { watch, states, server, items, clock, taken } = openWatch(t);
    states.set('new', 'CONTAINER_CREATED').set('up', 'CONTAINER_RUNNING').set('over', 'CONTAINER_EXITED');
    await watch.look();
    await clock.advance(0);
    t.strictSame(items[0], {
      container_id: 'new',
      container_event_type: 'CONTAINER_CREATED_EVENT',
      created_at: 1_000_000_000n,
      pod_sandbox_status: podStatus('p1'),
    });
    t.strictSame([watch.running(), watch.podOf('over'), watch.podOf('other')], [['up'], podStatus('p1'), undefined]);
    await taken();
    server.statusCalls = 0;
    states.delete('over');
    watch.created('up', podStatus('p2'));
    watch.reached('other', 'STARTED');
    await watch.look();
    t.strictSame([await taken(), watch.podOf('over'), server.statusCalls], [['over DELETED'], undefined, 0]);
  },
);

t.test('ContainerWatch does not report a container as deleted if it was created during a relist', async (t) => {
  const { watch, taken } = openWatch(t);
  const looking = watch.look();
  watch.created('c1', podStatus('p1'));
  await looking;
  t.strictSame(await taken(), ['c1 CREATED']);
  await watch.look();
  t.strictSame(await taken(), ['c1 DELETED']);
});

t.test('ContainerWatch reports a sandbox as stopped exactly once when it is no longer ready', async (t) => {
  const { watch, pods, items, taken, clock } = openWatch(t);
  pods.set('p2', 'SANDBOX_READY').set('p3', 'SANDBOX_READY').set('old', 'SANDBOX_NOTREADY');
  await watch.look();
  t.strictSame(await taken(), []);
  pods.set('p1', 'SANDBOX_NOTREADY').delete('p2');
  await watch.look();
  await watch.look();
  await clock.advance(0);
  t.strictSame(items[0]?.pod_sandbox_status, podStatus('p1', 'SANDBOX_NOTREADY'));
  t.strictSame(await taken(), ['p1 STOPPED', 'p2 STOPPED']);
});

t.test('ContainerWatch delivers no events to a reader whose signal is already aborted', async (t) => {
  const { watch } = openWatch(t);
  const { items, ended } = collect(watch.events(AbortSignal.abort()));
  watch.created('c1', podStatus('p1'));
  await ended;
  t.strictSame(items, []);
});

t.test(
  "an idle ContainerWatch lists containerd's containers less and less often, down to every 10 s, and speeds up again when notified of a change",
  async (t) => {
    const { watch, clock, stop, pauses, server, lines } = openWatch(t);
    const listeners = getEventListeners(stop.signal, 'abort').length;
    const following = watch.follow(stop.signal);
    await clock.advance(31_000);
    t.strictSame(pauses(), [20, 30, 50, 90, 170, 330, 650, 1290, 2570, 5130, 10_010, 10_010]);
    watch.announce();
    await clock.advance(5);
    watch.announce();
    watch.announce();
    await clock.advance(60);
    t.strictSame(server.listedAtMs, [31_000, 31_010, 31_030, 31_060], 'news that comes together causes one relist');
    t.strictSame([clock.pending, getEventListeners(stop.signal, 'abort').length], [1, listeners + 1]);
    await clock.advance(10);
    stop.abort();
    await following;
    t.strictSame([clock.pending, lines], [0, []]);
  },
);

t.test('ContainerWatch logs one warning per containerd outage, and retries every second', async (t) => {
  const { watch, clock, stop, pauses, server, lines } = openWatch(t);
  server.isDown = true;
  const following = watch.follow(stop.signal);
  await clock.advance(4000);
  t.strictSame(pauses().slice(-3), [650, 1010, 1010]);
  const warning = ['warn', 'failed to list containers', { reason: 'containerd is down' }];
  t.strictSame(lines, [warning]);
  for (const isDown of [false, true, false]) {
    server.isDown = isDown;
    await clock.advance(11_000);
  }
  t.strictSame(lines, [warning, warning]);
  server.isDown = true;
  watch.announce();
  await Promise.resolve();
  stop.abort();
  await following;
  t.equal(lines.length, 2, 'a failure while closing is no news');
});

/**
 * Starts the watch's event loop and relist loop. `causesRelist` waits until the relist interval is long, and then
 * checks whether an action triggers an immediate relist.
 */
async function openIdleWatch(t: Test) {
  const opened = openWatch(t);
  const { watch, stop, clock, server } = opened;
  const loops = Promise.all([watch.listen(stop.signal), watch.follow(stop.signal)]);
  const causesRelist = async (cause: () => unknown): Promise<boolean> => {
    await clock.advance(3000);
    server.listedAtMs.length = 0;
    cause();
    await clock.advance(0);
    return server.listedAtMs.length > 0;
  };
  return { ...opened, loops, causesRelist };
}

t.test(
  'ContainerWatch relists after each containerd event, except for the exit of an exec such as a probe',
  async (t) => {
    const { subscriptions, causesRelist, stop, loops } = await openIdleWatch(t);
    const exit = (id: string) => {
      const value = containerd.services.events.v1.TaskExit.encode({ container_id: 'c1', id }).finish();
      return { topic: '/tasks/exit', event: { value } };
    };
    const cases = [
      [{ ...exit('probe'), topic: '/tasks/start' }, true],
      [exit('c1'), true],
      [exit('probe'), false],
      [{ topic: '/tasks/exit' }, true],
    ] as const;
    for (const [event, expected] of cases)
      t.equal(await causesRelist(() => subscriptions[0]?.queue.push(event)), expected);
    t.match(subscriptions, [
      {
        request: { filters: [/^namespace==k8s\.io,topic~=.*tasks\/\(start\|exit\|oom\)/] },
        options: { waitForReady: true },
      },
    ]);
    stop.abort();
    await loops;
  },
);

t.test('ContainerWatch relists when its event subscription breaks, and subscribes again after a second', async (t) => {
  const { subscriptions, causesRelist, clock, pauses } = await openIdleWatch(t);
  t.ok(await causesRelist(() => subscriptions[0]?.queue.fail(new RpcError(StatusCode.UNAVAILABLE, 'restarting'))));
  await clock.advance(999);
  t.equal(subscriptions.length, 1);
  await clock.advance(1);
  t.equal(subscriptions.length, 2);
  await clock.advance(21_000);
  t.equal(pauses().at(-1), 10_010);
});

t.test('ContainerWatch relists every second if the CRI runtime has no event service', async (t) => {
  const { subscriptions, clock, pauses } = await openIdleWatch(t);
  subscriptions[0]?.queue.fail(new RpcError(StatusCode.UNIMPLEMENTED, 'unknown service'));
  await clock.advance(5000);
  t.strictSame([pauses().slice(-2), subscriptions.length], [[1010, 1010], 1]);
});
