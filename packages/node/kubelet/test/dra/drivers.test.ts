/** Tests the registration of DRA drivers, the choice among their instances, and the wiping of their ResourceSlices. */
import { readdirSync } from 'node:fs';
import { resourceSlices } from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import { until } from '@flotilla/base/test/support/until';
import t, { type Test } from 'tap';
import { openCheckpoint } from '../../dist/dra/checkpoint.js';
import { createHealthReports } from '../../dist/dra/device-health.js';
import { startDrivers } from '../../dist/dra/drivers.js';
import { openNodeClaims } from '../../dist/dra/node-claims.js';
import { createHostPaths } from '../../dist/volume/host-path.js';
import { usualDirectories } from '../../dist/volume/node-directories.js';
import { driverName, startDriver } from '../support/dra-driver.ts';
import { checkFields, warningEvent } from '../support/expectations.ts';
import { fake, podWith } from '../support/fakes.ts';
import { Fixture } from '../support/fixture.ts';

const claim = { namespace: 'default', name: 'gpus', uid: 'u' };

/** Starts the list of drivers. The test driver has a ResourceSlice on this node and another, and so has a second driver. */
async function openDrivers(t: Test, knownDrivers: readonly string[] = []) {
  const f = new Fixture(t);
  const client = createMemoryServer().client();
  const slices = client.resource(resourceSlices);
  for (const [name, driver, nodeName] of [
    ['own', driverName, 'node-1'],
    ['other-driver', 'nic.example.com', 'node-1'],
    ['other-node', driverName, 'node-2'],
  ] as const) {
    const pool = { name: nodeName, generation: 1, resourceSliceCount: 1 };
    await slices.create(fake({ metadata: { name }, spec: { driver, nodeName, pool } }));
  }
  const checkpoint = openCheckpoint(f.path('claims.json'));
  checkpoint.update({ drivers: knownDrivers });
  const drivers = startDrivers({
    ...f.context,
    nodeName: 'node-1',
    client,
    checkpoint,
    healthChanged: () => undefined,
  });
  const add = async (instance: string, version: 'v1' | 'v1beta1' = 'v1') => {
    const driver = await startDriver(t, f.path(), { instance, version });
    const removed = new AbortController();
    const gone = AbortSignal.any([f.signal, removed.signal]);
    const endpoint = f.path(`plugins/${instance}.sock`);
    const before = drivers.find(driverName);
    await drivers.register({ name: driverName, endpoint, versions: [`${version}.DRAPlugin`], gone });
    await until(() => drivers.find(driverName) !== before && drivers.find(driverName)?.isConnected);
    return { ...driver, remove: () => removed.abort() };
  };
  const sliceNames = async () => (await slices.list({})).items.map(({ metadata }) => metadata.name).join();
  return { f, drivers, checkpoint, add, sliceNames };
}

const [allSlices, otherSlices] = ['other-driver,other-node,own', 'other-driver,other-node'];

t.test('calls go to the newest connected instance of a driver, in the version that it serves', async (t) => {
  const { f, drivers, add, sliceNames } = await openDrivers(t);
  const [old, next] = [await add('old', 'v1beta1'), await add('next')];
  const newest = drivers.find(driverName);
  await newest?.prepare([claim]);
  await next.crash();
  await until(() => drivers.find(driverName) !== newest);
  await drivers.find(driverName)?.unprepare([claim]);
  t.strictSame([old.calls, next.calls], [['unprepare gpus'], ['prepare gpus']]);
  await f.clock.advance(60_000);
  t.equal(await sliceNames(), allSlices);
});

t.test("a driver's ResourceSlices are wiped 30 s after it has crashed, and it is reconnected later", async (t) => {
  const { f, drivers, add, sliceNames } = await openDrivers(t);
  await (await add('first')).crash();
  await until(() => !drivers.find(driverName)?.isConnected && f.clock.pending === 2);
  await f.clock.advance(29_000);
  t.equal(await sliceNames(), allSlices);
  await f.clock.advance(1_000);
  await until(sliceNames, { equals: otherSlices });
  await startDriver(t, f.path());
  await until(() => f.clock.advance(1_000).then(() => drivers.find(driverName)?.isConnected));
});

t.test('after a restart, the ResourceSlices of a driver are wiped unless the driver registers again', async (t) => {
  const { f, checkpoint, add, sliceNames } = await openDrivers(t, [driverName, 'nic.example.com']);
  const driver = await add('first');
  await f.clock.advance(30_000);
  await until(sliceNames, { equals: 'other-node,own' });
  driver.remove();
  await until(() => f.clock.advance(30_000).then(() => checkpoint.state.drivers.length === 0));
  t.equal(await sliceNames(), 'other-node');
  t.notOk(readdirSync(f.path()).includes('claims.json'));
});

t.test('a driver with an unknown version of the API or an invalid name is rejected', async (t) => {
  const { f, drivers } = await openDrivers(t);
  const plugin = { name: driverName, endpoint: f.path('none'), versions: ['v1.DRAPlugin'], gone: f.signal };
  await t.rejects(drivers.register({ ...plugin, versions: ['1.0.0'] }), /the kubelet needs v1.DRAPlugin/);
  await t.rejects(drivers.register({ ...plugin, name: 'a,b' }), /not a valid name/);
});

t.test("a report of a device's health expires after its own timeout, or after 30 s", async (t) => {
  const { clock } = new Fixture(t);
  const reports = createHealthReports(clock);
  const report = [0, 60].map((seconds) => ({
    device: { pool_name: 'p', device_name: `d${seconds}` },
    health: 1,
    health_check_timeout_seconds: seconds,
  }));
  t.strictSame([reports.update(fake(report)), reports.update(fake(report))], [true, false]);
  await clock.advance(31_000);
  t.strictSame(
    ['d0', 'd60'].map((name) => reports.healthOf({ pool: 'p', name })),
    [undefined, { health: 'Healthy' }],
  );
});

t.test("a local node gives its own directories to a DRA driver's pod, and to no other pod", async (t) => {
  const f = new Fixture(t);
  const nodeDirectories = { ...usualDirectories, draDrivers: f.path() };
  const nodePlugins = { accept: () => undefined, watch: f.spy('watch', () => Promise.resolve()) };
  const options = { ...f.context, directory: f.path(), nodeDirectories, nodePlugins, checkpointFile: f.path('none') };
  const claims = await openNodeClaims(fake(options));
  const mounting = (...paths: string[]) => podWith({ volumes: paths.map((path) => ({ hostPath: { path } })) });
  const registry = '/var/lib/kubelet/plugins_registry';
  await claims.prepare({ pod: mounting(registry), hasSandbox: false }, f.signal);
  await claims.prepare({ pod: mounting('/other/plugins_registry', '/etc/cdi'), hasSandbox: false }, f.signal);
  claims.releaseOrphans(() => true);
  t.strictSame([readdirSync(f.path()), f.takeCallNames()], [[], []]);
  checkFields(t, f.takeEvents(), [warningEvent('DRAUnavailable', /set the driver's kubelet directory/)]);

  const pod = mounting(registry, '/var/run/cdi');
  await claims.prepare({ pod, hasSandbox: false }, f.signal);
  t.strictSame(f.takeCallNames(), ['watch']);
  const locate = createHostPaths({ ...f.context, nodeDirectories });
  t.strictSame(
    [registry, '/var/lib/kubelet/plugins', '/var/run/cdi'].map((path) => locate(pod, { path, type: 'Directory' })),
    ['plugins_registry', 'plugins', 'cdi'].map((name) => f.path(name)),
  );
});
