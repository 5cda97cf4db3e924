/**
 * Tests `stopOlderCluster`, which stops a cluster that an older version started. Real processes stand in for the
 * supervisor and the containers.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { systemClock } from '@flotilla/base';
import { type RunningCluster, stateDirectoryAt } from '@flotilla/cluster';
import { identifyChild } from '@flotilla/linux';
import t from 'tap';
import { stopOlderCluster } from '../dist/supervisor/older-cluster.js';

const items = [
  {
    metadata: { namespace: 'default', name: 'db', uid: 'db' },
    spec: { terminationGracePeriodSeconds: 600, containers: [{ name: 'main' }], initContainers: [{ name: 'sidecar' }] },
  },
  {
    metadata: { namespace: 'default', name: 'stubborn', uid: 'stubborn' },
    spec: { terminationGracePeriodSeconds: 0, containers: [{ name: 'deaf', lifecycle: { preStop: { httpGet: {} } } }] },
  },
];

t.test(
  'stopOlderCluster stops containers, then sidecars, then the supervisor, and names the pods that do not exit',
  async (t) => {
    const state = stateDirectoryAt(t.testdir());
    const log = join(state.root, 'log');
    const start = async (trap: string) => {
      const script = `process.on(${trap}); setInterval(() => {}, 1e6); console.log('started');`;
      const child = spawn(process.execPath, ['-e', script], { detached: true, stdio: ['ignore', 'pipe', 'inherit'] });
      t.teardown(() => void child.kill('SIGKILL'));
      const exited = once(child, 'exit');
      await once(child.stdout, 'data');
      return { pid: child.pid ?? 0, exited };
    };
    const exitOn = (signal: string, name: string, delayMs = 0): string =>
      `'${signal}', () => setTimeout(() => { fs.appendFileSync(${JSON.stringify(log)}, '${name} '); process.exit(); }, ${delayMs})`;
    const writeRecord = (path: string, record: object): void => {
      const directory = join(state.node('node-1'), 'runtime', path);
      mkdirSync(directory, { recursive: true });
      writeFileSync(join(directory, 'record.json'), JSON.stringify(record));
    };
    const containers = [
      { uid: 'db', name: 'main', stop_signal: 'SIGINT', trap: exitOn('SIGINT', 'main', 300) },
      { uid: 'db', name: 'sidecar', trap: exitOn('SIGTERM', 'sidecar') },
      { uid: 'stubborn', name: 'deaf', trap: "'SIGTERM', () => {}" },
    ];
    for (const { uid, name, stop_signal, trap } of containers) {
      const phase = { state: 'running', process: identifyChild((await start(trap)).pid) };
      writeRecord(`sandboxes/${uid}`, { config: { metadata: { uid } } });
      writeRecord(`containers/${name}`, { sandboxId: uid, config: { metadata: { name }, stop_signal }, phase });
    }
    const supervisor = await start(exitOn('SIGTERM', 'supervisor'));
    const api = createServer((_, response) => {
      response.setHeader('content-type', 'application/json');
      response.end(JSON.stringify({ apiVersion: 'v1', kind: 'PodList', metadata: { resourceVersion: '1' }, items }));
    });
    await once(api.listen(0, '127.0.0.1'), 'listening');
    t.teardown(() => void api.close());
    const kubeconfig = {
      clusters: [{ name: 'old', cluster: { server: `http://127.0.0.1:${(api.address() as AddressInfo).port}` } }],
      users: [{ name: 'old', user: {} }],
      contexts: [{ name: 'old', context: { cluster: 'old', user: 'old' } }],
      'current-context': 'old',
    };
    writeFileSync(state.kubeconfig, JSON.stringify(kubeconfig));
    const config = { nodes: { keepPods: false, shutdownGraceSeconds: 0 } };
    const running = { pid: supervisor.pid, kubeconfig: state.kubeconfig, config, processes: [] };

    const reports: string[] = [];
    const report = (text: string): void => void reports.push(text);
    await stopOlderCluster(running as unknown as RunningCluster, {
      clock: systemClock,
      kill: new AbortController().signal,
      report,
    });
    await supervisor.exited;
    t.equal(readFileSync(log, 'utf8'), 'main sidecar supervisor ');
    t.match(reports, [
      /up to 600 s/,
      /preStop hook of default\/stubborn, container deaf, failed/,
      /killed: default\/stubborn$/,
    ]);
  },
);
