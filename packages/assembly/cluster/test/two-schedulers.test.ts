/** Two schedulers that share no election decide at the same moment: each has chosen before the other's binding is stored. */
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

/** Two nodes have room for four pods together. Each scheduler finds four pods of its name. */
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

t.test('two schedulers give the same room away, and each node runs no more pods than it has room for', async (t) => {
  const all = await race(t, ['first', 'second']);
  t.same(places(all), twice('node-0 OutOfcpu', 'node-0 Running', 'node-1 OutOfcpu', 'node-1 Running'));
});

t.test('two schedulers that take the same pods bind each pod once', async (t) => {
  const all = await race(t, ['same', 'same']);
  t.same(places(all), twice('node-0 Running', 'node-1 Running'));
});
