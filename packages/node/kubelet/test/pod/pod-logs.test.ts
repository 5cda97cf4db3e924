/**
 * Tests the kubelet's pod log directories and their symlinks, and how hostPath volumes are redirected to the node's own
 * directories.
 */
import { existsSync, readFileSync, readdirSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { silentLogger } from '@flotilla/base';
import type { RuntimeService } from '@flotilla/cri';
import { directoryWith } from '@flotilla/runtime/test/support/fixtures';
import { openPodLogs } from '../../dist/pod/pod-logs.js';
import { locateHostPath, usualDirectories } from '../../dist/volume/node-directories.js';

const pod = { namespace: 'shop', name: 'web', uid: 'u1' };
const open = (directory: string) => openPodLogs({ directory, pathInPods: directory, logger: silentLogger });

t.test('a restarted kubelet links the logs of existing containers, and removes them with their pod', async (t) => {
  const directory = directoryWith(t, { 'pods/shop_web_u1/main/0.log': 'text' });
  const runtime = {
    listPodSandbox: () => Promise.resolve({ items: [{ id: 'p1', metadata: pod }] }),
    listContainers: () =>
      Promise.resolve({ containers: [{ id: 'abc', pod_sandbox_id: 'p1', metadata: { name: 'main', attempt: 0 } }] }),
  } as unknown as RuntimeService;
  const logs = open(directory);
  await logs.linkAll(runtime);
  t.equal(readFileSync(join(directory, 'containers/web_shop_main-abc.log'), 'utf8'), 'text');
  await logs.removePod(pod);
  t.strictSame(
    ['pods', 'containers'].flatMap((name) => readdirSync(join(directory, name))),
    [],
  );
});

t.test('a log symlink is removed with its container or pod, and the files of other programs are kept', async (t) => {
  const directory = directoryWith(t, {
    'pods/shop_web_u1/main/0.log': '',
    'pods/shop_db_u2/main/0.log': '',
    'pods/notes': '',
    'containers/own.log': '',
  });
  symlinkSync('/missing', join(directory, 'containers/foreign.log'));
  const logs = open(directory);
  const links = () => readdirSync(join(directory, 'containers'));
  for (const attempt of [0, 1]) logs.link(pod, { id: `c${attempt}`, name: 'main', attempt });
  logs.link({ ...pod, name: 'db', uid: 'u2' }, { id: 'c2', name: 'main', attempt: 0 });
  logs.removeContainer(pod, { id: 'c0', name: 'main', attempt: 0 });
  await logs.removeOrphans((uid) => uid !== 'u1');
  t.strictSame(links(), ['foreign.log', 'own.log', 'web_shop_main-c1.log']);
  t.strictSame(readdirSync(join(directory, 'pods')), ['notes', 'shop_web_u1']);
  t.notOk(existsSync(join(directory, 'pods/shop_web_u1/main/0.log')));
  logs.link({ ...pod, name: 'x'.repeat(253) }, { id: 'c3', name: 'main', attempt: 0 });
  t.equal(readdirSync(join(directory, 'containers')).at(-1)?.length, 255, 'a long name is cut');
});

t.test(
  "locateHostPath redirects log and device plugin paths to the node's own directories, and leaves other paths unchanged",
  async (t) => {
    const cases = {
      '/var/log/': '/n/log',
      '/var/log/pods': '/n/log/pods',
      '/var/log/containers/a.log': '/n/log/containers/a.log',
      '/var/lib/docker/containers': '/n/log/docker',
      '/var/lib/kubelet/device-plugins/': '/n/plugins',
      '/var/log/journal': '/var/log/journal',
      '/var/log/pods-old': '/var/log/pods-old',
      '/var': '/var',
    };
    for (const [path, located] of Object.entries(cases)) {
      t.equal(locateHostPath(path, { log: '/n/log', devicePlugins: '/n/plugins' }), located);
      t.equal(locateHostPath(path, usualDirectories), path.replace(/\/$/, ''));
    }
  },
);
