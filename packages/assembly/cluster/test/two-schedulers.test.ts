/**
 * Tests two schedulers in separate leader elections that make decisions concurrently. Each scheduler picks its nodes
 * before the other's bindings are stored.
 */
import { type Pod, nodes, pods } from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import { createManualClock, seededRandomness } from '@flotilla/base';
import { defaultConfiguration, defaultProfileConfiguration, startScheduler } from '@flotilla/scheduler';
import { startSimulatedNodes } from '@flotilla/simulated-nodes';
import t, { type Test } from 'tap';

const podFor = (schedulerName: string, index: number): Pod => ({
  apiVersion: 'v1',
  kind: 'Pod',
  metadata: { name: `${schedulerName}-${index}`, namespace: 'default' },
  spec: { schedulerName, containers: [{ name: 'c', image: 'c', resources: { requests: { cpu: '1' } } }] },
});

/**
 * Runs the schedulers concurrently and returns the resulting pods. The two nodes have capacity for four pods in total,
 * and there are four pending pods for each scheduler name.
 */
async function race(t: Test, schedulerNames: readonly string[]) {
  const clock = createManualClock();
  const server = createMemoryServer({ clock });
  const client = server.client();
  const simulated = startSimulatedNodes({ client, count: 2, cpu: '2', clock });
  t.teardown(() => simulated.close());
  await clock.advance(1000);
  t.equal((await client.resource(nodes).list()).items.length, 2);
  for (const name of new Set(schedulerNames)) {
    for (let index = 0; index < 4; index++) await client.resource(pods).create(podFor(name, index));
  }
  let release = (): void => undefined;
  const released = new Promise<void>((resolve) => (release = resolve));
  server.intercept = ({ ref }) => (ref.subresource === 'binding' ? released : undefined);
  for (const [index, schedulerName] of schedulerNames.entries()) {
    const profiles = [{ ...defaultProfileConfiguration, schedulerName }];
    const configuration = { ...defaultConfiguration, profiles, election: `election-${index}` };
    const own = { client: server.client(), identity: `s${index}`, randomness: seededRandomness(index + 1) };
    const scheduler = await startScheduler({ ...own, configuration, clock });
    t.teardown(() => scheduler.close());
  }
  const run = async (): Promise<void> => {
    for (let turns = 0; turns < 20; turns++) await clock.advance(100);
  };
  await run();
  release();
  await run();
  return (await client.resource(pods).list()).items;
}

const places = (all: readonly Pod[]): readonly string[] =>
  all.map(({ spec, status }) => `${spec.nodeName} ${status?.reason ?? status?.phase}`).sort();
const twice = (...lines: readonly string[]): readonly string[] => lines.flatMap((line) => [line, line]);

t.test(
  'when two schedulers assign the same capacity twice, each node rejects the excess pods with OutOfcpu',
  async (t) => {
    const all = await race(t, ['first', 'second']);
    t.same(places(all), twice('node-0 OutOfcpu', 'node-0 Running', 'node-1 OutOfcpu', 'node-1 Running'));
  },
);

t.test('when two schedulers compete for the same pods, each pod is bound only once', async (t) => {
  const all = await race(t, ['same', 'same']);
  t.same(places(all), twice('node-0 Running', 'node-1 Running'));
});
