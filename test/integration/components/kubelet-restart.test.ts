/**
 * Tests that pods survive a restart of the kubelet. `flotilla kubelet` runs in a cgroup like that of a systemd unit,
 * and is stopped the way systemd stops a unit.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { get } from 'node:https';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { text } from 'node:stream/consumers';
import { type Pod, nodes, pods } from '@flotilla/api';
import { buildKubeconfig } from '@flotilla/api-client';
import { until } from '@flotilla/base/test/support/until';
import {
  cgroupJoinFiles,
  readProcessCgroup,
  childCgroup,
  childCgroupNames,
  createCgroup,
  mayManageCgroup,
  processesInCgroup,
  removeCgroup,
  sendSignal,
} from '@flotilla/linux';
import { startContainerd, testImage, withContainerd } from '@flotilla/runtime/test/support/containerd-bench';
import { whereAllowed } from '@flotilla/runtime/test/support/sandbox-bench';
import t, { type Test } from 'tap';
import { flotillaCommand } from '../../support/cluster.ts';
import { selfSigned, startTestApiServer, tokens } from './api-server.ts';

const hierarchies = readProcessCgroup('self').filter(
  (own) => mayManageCgroup(own) && (own.version === 2 || own.controllers.some((one) => /systemd|pids/.test(one))),
);
const asRoot = process.getuid?.() === 0 && hierarchies.length > 0 ? false : 'needs root, and cgroups';

const api = await startTestApiServer({ admissionPlugins: { enabled: [], disabled: ['ServiceAccount'] } });
t.teardown(() => api.stop());
const admin = api.client('grpc');
const pair = await selfSigned();

type Flags = Readonly<Record<string, string | number | boolean>>;

function openService(t: Test, nodeName: string, own: Flags) {
  const directory = mkdtempSync(join(tmpdir(), 'flotilla-restart-'));
  const slice = childCgroup(hierarchies, `${basename(directory)}.slice`);
  const unit = childCgroup(slice, 'flotilla.service');
  const file = (name: string, content: string): string => {
    writeFileSync(join(directory, name), content);
    return join(directory, name);
  };
  const server = { clusterName: 'test', server: api.url, authority: api.authority, tlsServerName: 'localhost' };
  const common = {
    kubeconfig: file(
      'kubeconfig',
      JSON.stringify(buildKubeconfig({ ...server, user: 'admin', credential: { token: tokens.admin } })),
    ),
    'hostname-override': nodeName,
    'root-dir': join(directory, 'root'),
    'image-dir': join(directory, 'images'),
    'eviction-hard': 'memory.available<1',
    'image-gc-high-threshold': 100,
    port: 0,
    'tls-cert-file': file('cert', pair.cert),
    'tls-private-key-file': file('key', pair.key),
    'client-ca-file': join(directory, 'cert'),
    'anonymous-auth': true,
    'authorization-mode': 'AlwaysAllow',
    'log-level': 'error',
    ...own,
  };
  const killAll = (cgroup: typeof unit) =>
    until(() => {
      for (const pid of processesInCgroup(cgroup)) sendSignal(pid, 'SIGKILL');
      return removeCgroup(cgroup);
    });
  t.teardown(async () => {
    for (const cgroup of [unit, childCgroup(slice, 'flotilla-pods'), slice]) await killAll(cgroup);
    rmSync(directory, { recursive: true, force: true });
  });
  return {
    directory,
    slice,
    /**
     * Starts the kubelet in the unit's cgroup.
     * @returns a function that sends SIGTERM to the kubelet, and then kills all processes that remain in the unit's
     *   cgroup
     */
    start(more: Flags = {}) {
      for (const cgroup of [slice, unit]) createCgroup(cgroup);
      const flags = Object.entries({ ...common, ...more }).map(([flag, value]) => `--${flag}=${value}`);
      const enter = cgroupJoinFiles(unit).map((path) => `echo 0 > ${path}; `);
      const argv = ['setpriv', '--pdeathsig', 'KILL', process.execPath, flotillaCommand, 'kubelet', ...flags];
      const kubelet = spawn('sh', ['-ec', `${enter.join('')}exec "$@"`, 'sh', ...argv], {
        stdio: ['ignore', 'ignore', 'inherit'],
      });
      const exited = once(kubelet, 'exit');
      return async (): Promise<void> => {
        kubelet.kill('SIGTERM');
        await exited;
        await killAll(unit);
      };
    },
  };
}

async function logOf({ metadata, spec }: Pod): Promise<string> {
  const node = await admin.resource(nodes).get({ name: spec.nodeName ?? '' });
  const port = node.status?.daemonEndpoints?.kubeletEndpoint?.Port;
  const url = `https://127.0.0.1:${port}/containerLogs/default/${metadata.name}/main`;
  return new Promise((resolve) => {
    // Return an empty log on a connection error, because the Node's status may still have the port of the previous
    // kubelet.
    get(url, { ca: pair.cert, agent: false }, (response) => resolve(text(response))).on('error', () => resolve(''));
  });
}

async function restart(t: Test, nodeName: string, { image = 'none', ...flags }: Flags): Promise<void> {
  const { directory, slice, start } = openService(t, nodeName, flags);
  const shared = join(directory, 'shared');
  mkdirSync(shared);
  // With the process runtime, the volume's path is relative: that runtime has no mounts, and starts a container in the
  // directory that holds its volumes.
  const volume = flags['runtime'] === 'process' ? 'shared' : '/shared';
  const create = (name: string, then: string, more: object = {}): Promise<Pod> => {
    const script = `echo before; until [ -e ${volume}/gate ]; do sleep 0.05; done; seq 20000; : > ${volume}/${name}; ${then}`;
    const container = {
      name: 'main',
      image,
      imagePullPolicy: 'Never',
      command: ['sh', '-c', script],
      volumeMounts: [{ name: 'shared', mountPath: '/shared' }],
      readinessProbe: { periodSeconds: 1, exec: { command: ['sh', '-c', `test -e ${volume}/gate > /dev/stdout`] } },
    };
    const volumes = [{ name: 'shared', hostPath: { path: shared } }];
    const spec = {
      nodeName,
      restartPolicy: 'Never',
      terminationGracePeriodSeconds: 0,
      containers: [container],
      volumes,
      ...more,
    };
    const metadata = { namespace: 'default', name: `${name}-${nodeName}` };
    return admin.resource(pods).create({ apiVersion: 'v1', kind: 'Pod', metadata, spec } as unknown as Pod);
  };
  const containerOf = async ({ metadata: { name } }: Pod) =>
    (await admin.resource(pods).get({ namespace: 'default', name })).status?.containerStatuses?.[0];

  let stop = start();
  const sharing = { shareProcessNamespace: flags['runtime'] === 'sandbox' };
  const [stays, exits] = [await create('stays', 'exec sleep 3600'), await create('exits', 'exit 9', sharing)];
  for (const pod of [stays, exits]) await until(async () => (await containerOf(pod))?.state?.running);
  const { containerID } = (await containerOf(stays)) ?? {};
  await stop();

  // Create the file that the containers are waiting for, while no kubelet runs. Each container then writes more output
  // than a pipe can buffer, so it only finishes if the process that collects its log is still running.
  writeFileSync(join(shared, 'gate'), '');
  await until(() => existsSync(join(shared, 'stays')) && existsSync(join(shared, 'exits')));
  stop = start({ 'stop-pods-on-exit': true });
  t.match(await until(async () => (await containerOf(exits))?.state?.terminated), { exitCode: 9, reason: 'Error' });
  await until(async () => (await containerOf(stays))?.ready);
  t.match(await containerOf(stays), { containerID, restartCount: 0 }, 'the next kubelet runs its probe');
  // With containerd, check only the log of the running container, because containerd 1.6 may drop the last lines of a
  // container that exits.
  for (const pod of flags['runtime'] === 'containerd' ? [stays] : [stays, exits]) {
    const log = await until<string>(() => logOf(pod).then((lines) => lines.endsWith('20000\n') && lines));
    t.equal(log.split('\n').length, 20_002, 'no line is lost');
  }

  await stop();
  const isEmpty = (name: string): boolean => removeCgroup(childCgroup(slice, name));
  await t.resolves(
    until(() => childCgroupNames(slice).every(isEmpty)),
    '--stop-pods-on-exit leaves no process',
  );
}

await t.test(
  'pods of the sandbox runtime keep running when the kubelet is stopped and its cgroup is killed',
  { skip: asRoot || whereAllowed.skip },
  (t) => restart(t, 'sandbox', { runtime: 'sandbox' }),
);

await t.test(
  'pods of the process runtime keep running when the kubelet is stopped and its cgroup is killed',
  { skip: asRoot },
  (t) => restart(t, 'process', { runtime: 'process' }),
);

await t.test(
  'pods of the containerd runtime keep running when the kubelet is stopped and its cgroup is killed',
  { skip: asRoot || withContainerd.skip },
  async (t) => {
    const containerd = await startContainerd();
    t.teardown(() => containerd.close());
    const endpoint = { 'container-runtime-endpoint': containerd.endpoint };
    await restart(t, 'containerd', { runtime: 'containerd', image: testImage, ...endpoint });
  },
);
