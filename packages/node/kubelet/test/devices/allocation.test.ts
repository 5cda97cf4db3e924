/** Tests what a container gets from device plugins and CDI specs, and the message if it gets nothing. */
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { readCheckpoint } from '../../dist/devices/allocations.js';
import { resolveCdiDevices } from '../../dist/devices/cdi.js';
import { noEdits } from '../../dist/devices/container-edits.js';
import { createDeviceManager } from '../../dist/devices/device-manager.js';
import { usualDirectories } from '../../dist/volume/node-directories.js';
import { createTestPlugin, widgets } from '../support/device-plugin.ts';
import { checkCases, checkFields, fails } from '../support/expectations.ts';
import { containerWith, fake } from '../support/fakes.ts';
import { Fixture } from '../support/fixture.ts';

/** Starts a device manager, and a plugin with five devices that has not registered yet. */
async function openDevices(f: Fixture) {
  const checkpointFile = f.path('devices.json');
  const devices = createDeviceManager({
    ...f.context,
    directory: f.path('p'),
    checkpointFile,
    injectsCdiDevices: true,
    nodeDirectories: usualDirectories,
    claimedDevices: () => [],
    changed: () => undefined,
  });
  f.write('p/unrelated');
  await devices.listen();
  const paths = { container_path: '/in', host_path: f.path('out') };
  const plugin = createTestPlugin(fake({ teardown: () => undefined }), f.path('p'), (ids) => ({
    envs: { IDS: ids },
    mounts: [{ ...paths, read_only: true }, { host_path: f.path('p/unrelated') }],
    devices: [{ ...paths, permissions: 'r' }],
    annotations: { a: 'b' },
    cdi_devices: [{ name: 'x/y=0' }],
  }));
  f.group.run('plugin', (signal) => once(signal, 'abort').then(plugin.stop).then(devices.close));
  const untilHealthy = (equals: string) => until(() => devices.counts().allocatable[widgets], { equals });
  const prepare = ([name, count]: string[]) => {
    const { pod, container } = containerWith({ name, main: { resources: { limits: { [widgets]: count } } } });
    return devices.prepare(pod, container, f.signal);
  };
  return { devices, plugin, checkpointFile, untilHealthy, prepare };
}

t.test("the missing source of a plugin's mount is created as a directory, as containerd creates it", async (t) => {
  const f = new Fixture(t);
  const { plugin, untilHealthy, prepare } = await openDevices(f);
  await plugin.register();
  await untilHealthy('5');
  await prepare(['a', '1']);
  t.ok(existsSync(f.path('out/.')));
});

t.test('a container gets what its plugin allocates, and no device goes to two pods', async (t) => {
  const f = new Fixture(t);
  const { devices, plugin, checkpointFile, untilHealthy, prepare } = await openDevices(f);
  const escaping: object = { endpoint: '../x' };
  await t.rejects(plugin.register(escaping), /the endpoint "..\/x" lies outside/);
  await plugin.register();
  await untilHealthy('5');
  const edits = {
    variables: { IDS: 'de' },
    mounts: [
      { container_path: '/in', host_path: f.path('out'), readonly: true },
      { host_path: f.path('p/unrelated'), readonly: false },
    ],
    devices: [{ container_path: '/in', host_path: f.path('out'), permissions: 'r' }],
    annotations: { a: 'b' },
    cdiDevices: ['x/y=0'],
  };
  await checkCases(t, prepare, [
    [['a', '2'], edits],
    [['a', '2'], edits, 'a restarted container keeps its devices'],
    [['b', '4'], fails('CONTAINER_CONFIG', /Requested: 4, Available: 3/)],
    [['b', '3'], { variables: { IDS: 'abc' } }],
    [['c', '0'], noEdits],
  ]);
  devices.release((uid) => uid === 'a-uid');
  checkFields(t, readCheckpoint(checkpointFile), { allocations: [{ podUid: 'b-uid' }], resources: [widgets] });
  t.ok(existsSync(f.path('p/unrelated')), "only sockets are removed from the plugins' directory");
});

t.test('the devices of a lost plugin cannot be allocated, but count as capacity for five more minutes', async (t) => {
  const f = new Fixture(t);
  const { devices, plugin, untilHealthy, prepare } = await openDevices(f);
  await plugin.register();
  await untilHealthy('5');
  await plugin.stop();
  await untilHealthy('0');
  await t.rejects(prepare(['a', '1']), { code: 'CONTAINER_CONFIG', message: /is not registered/ });
  await f.clock.advance(299_999);
  t.equal(devices.counts().capacity[widgets], '5');
  await f.clock.advance(1);
  t.equal(devices.counts().capacity[widgets], '0');
});

t.test('a damaged checkpoint file counts as empty', async (t) => {
  const f = new Fixture(t);
  for (const text of ['{"resources":[1]}', '{"allocations":[1]}'])
    checkFields(t, readCheckpoint(f.write('damaged', text)), { resources: [], allocations: [] }, text);
});

t.test('a CDI device is passed on only if CRI can express all that it needs', needs('Linux'), async (t) => {
  const f = new Fixture(t);
  f.write('cdi/vendor.json.bak', '{');
  const resolve = (containerEdits: object, names = 'a.b/c=0') => {
    f.write('cdi/vendor.json', JSON.stringify({ kind: 'a.b/c', devices: [{ name: '0', containerEdits }] }));
    const annotations = { 'cdi.k8s.io/x': names, other: 'x' };
    return resolveCdiDevices({ ...noEdits, annotations }, [f.path('none'), f.path('cdi')]);
  };
  const node = (more: object) => ({ deviceNodes: [{ path: '/dev/null', ...more }] });
  const mount = (more: object) => ({ mounts: [{ hostPath: '/out', containerPath: '/in', ...more }] });
  const paths = { host_path: '/out', container_path: '/in' };
  await checkCases(t, resolve, [
    [
      { hooks: [], intelRdt: null },
      { variables: {}, mounts: [], devices: [], cdiDevices: [] },
    ],
    [{ hooks: [{}] }, fails('CDI_FAILED', /needs "hooks"/)],
    [{ env: ['A=b=c', '', 1] }, { variables: { A: 'b=c' } }],
    [mount({ options: ['bind', 'ro'] }), { mounts: [{ ...paths, readonly: true }] }],
    [mount({ type: 'none', options: ['rro'] }), { mounts: [{ ...paths, readonly: true }] }],
    [mount({ type: '', options: ['rw'] }), { mounts: [{ ...paths, readonly: false }] }],
    [mount({ type: 'tmpfs' }), fails('CDI_FAILED', /needs a mount of the type tmpfs/)],
    [node({ major: 1, minor: 3, fileMode: 0o666 }), { devices: [{ host_path: '/dev/null', permissions: 'rwm' }] }],
    [
      node({ path: '/in', hostPath: '/dev/null', permissions: 'r' }),
      { devices: [{ container_path: '/in', host_path: '/dev/null', permissions: 'r' }] },
    ],
    [node({ hostPath: '/none' }), fails('CDI_FAILED', /needs a device node/)],
    [node({ minor: 4 }), fails('CDI_FAILED', /needs a device node/)],
    [node({ fileMode: 0o600 }), fails('CDI_FAILED', /needs a device node/)],
  ]);
  f.write('cdi/broken.yaml', 'a: 1\na: 2');
  await t.rejects(async () => resolve({}, 'a.b/c=0,a.b/c=1'), /unresolvable CDI device a.b\/c=1; \S+broken.yaml:2/);
});
