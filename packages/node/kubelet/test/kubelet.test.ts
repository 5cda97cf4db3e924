/**
 * Tests the kubelet as a whole: its Node object, the admission and removal of pods, and its HTTPS server.
 * `container-life.test.ts` tests the containers within a pod.
 */
import { once } from 'node:events';
import { existsSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { createConnection } from 'node:net';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { connect } from 'node:tls';
import { until } from '@flotilla/base/test/support/until';
import { reservePort } from '@flotilla/wire/test/support/reserve-ports';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import t from 'tap';
import { events, forbidden, leases, nodes, pods, services } from '@flotilla/api';
import { measureDirectoryUsage } from '@flotilla/linux';
import { testCertificates } from '@flotilla/oci/test/support/certificates';
import { isReady, main, openKubelet, sh, readContainerLog } from './support/kubelet-bench.ts';
import { processRuns } from '@flotilla/runtime/test/support/runtime-bench';

const linux = { skip: process.platform !== 'linux' && 'needs Linux' };

t.test('the kubelet registers its Node and renews its Lease', async (t) => {
  const bench = await openKubelet(t, { nodeLeaseDurationSeconds: 1, labels: { zone: 'a' } });
  await bench.kubelet.registered;
  const node = await bench.client.resource(nodes).get({ name: 'node-1' });
  t.match(node.metadata.labels, {
    'kubernetes.io/hostname': 'node-1',
    'kubernetes.io/os': process.platform,
    zone: 'a',
  });
  t.match(node.status?.conditions, [{ type: 'MemoryPressure' }, {}, {}, { type: 'Ready', status: 'True' }]);
  t.equal(node.status?.daemonEndpoints?.kubeletEndpoint?.Port, bench.kubelet.port);
  t.equal(node.status?.allocatable?.['pods'], '110');
  const readLease = () => bench.client.resource(leases).get({ namespace: 'kube-node-lease', name: 'node-1' });
  const first = await until(() => readLease().catch(() => undefined));
  t.match(first.spec, { holderIdentity: 'node-1', leaseDurationSeconds: 1 });
  await until(async () => (await readLease()).spec?.renewTime !== first.spec?.renewTime);
});

t.test(
  'a kubelet that exits and leaves its pods running extends the duration of its Lease, unless the machine is shutting down',
  async (t) => {
    const durationAfterClose = async (stopPodsOnClose: boolean, isShutdown = false): Promise<number | undefined> => {
      const durations = { nodeLeaseDurationSeconds: 8, restartLeaseDurationSeconds: 120 };
      const { kubelet, client } = await openKubelet(t, { ...durations, stopPodsOnClose });
      const readLease = () => client.resource(leases).get({ namespace: 'kube-node-lease', name: 'node-1' });
      await until(() => readLease().catch(() => undefined));
      if (isShutdown) await kubelet.stopPods({ kill: new AbortController().signal, marksNotReady: true });
      await kubelet.close();
      return (await readLease()).spec?.leaseDurationSeconds;
    };
    t.equal(await durationAfterClose(false), 120, 'the pods keep running');
    t.equal(await durationAfterClose(true), 8, 'the pods stop with the kubelet');
    t.equal(await durationAfterClose(false, true), 8, 'the machine shuts down');
  },
);

t.test("a connection that never begins its TLS handshake does not delay the kubelet's shutdown", async (t) => {
  const { kubelet } = await openKubelet(t);
  const silent = createConnection(kubelet.port, '127.0.0.1').resume();
  const other = createConnection(kubelet.port, '127.0.0.1').resume();
  // The server accepts connections in order. So once it has closed `other` for its bad handshake, it has also accepted
  // `silent`.
  await once(other.end('not TLS\n'), 'close');
  // 40 s is well below the 120 s after which Node.js itself would time out the handshake.
  const late = setTimeout(40_000, 'still running', { ref: false });
  t.equal(await Promise.race([kubelet.close().then(() => 'stopped'), late]), 'stopped');
  silent.destroy();
});

t.test('the kubelet restores its Node after another client changes the status or deletes the Node', async (t) => {
  const bench = await openKubelet(t, { nodeLeaseDurationSeconds: 1 });
  await bench.kubelet.registered;
  const resource = bench.client.resource(nodes);
  const conditions = [{ type: 'Ready', status: 'Unknown', reason: 'NodeStatusUnknown' }];
  const patch = { type: 'application/strategic-merge-patch+json', body: { status: { conditions } } } as const;
  await resource.patch({ name: 'node-1' }, patch, { subresource: 'status' });
  await until(async () => (await resource.get({ name: 'node-1' })).status?.conditions?.at(-1)?.status, {
    equals: 'True',
  });
  const { uid } = (await resource.get({ name: 'node-1' })).metadata;
  await resource.delete({ name: 'node-1' });
  const again = await until(() => resource.get({ name: 'node-1' }).catch(() => undefined));
  t.not(again.metadata.uid, uid);
  const lease = { namespace: 'kube-node-lease', name: 'node-1' };
  await until(async () => {
    const { metadata } = await bench.client.resource(leases).get(lease);
    return metadata.ownerReferences?.[0]?.uid === again.metadata.uid;
  });
  // Delete the Lease, as the garbage collector does with objects that the deleted Node owned.
  await bench.client.resource(leases).delete(lease);
  await until(() =>
    bench.client
      .resource(leases)
      .get(lease)
      .catch(() => undefined),
  );
});

t.test(
  'the kubelet removes its old node address if the new one is rejected, so that two nodes can swap addresses',
  async (t) => {
    const bench = await openKubelet(t);
    await bench.kubelet.registered;
    const resource = bench.client.resource(nodes);
    const addresses = async () =>
      (await resource.get({ name: 'node-1' })).status?.addresses?.map(({ address }) => address).join();
    const old = [
      { type: 'InternalIP', address: '192.0.2.1' },
      { type: 'Hostname', address: 'node-1' },
    ];
    bench.api.intercept = (call) => {
      if (JSON.stringify(call).includes('"127.0.0.1"'))
        throw forbidden({ group: '', resource: 'nodes' }, 'node-1', 'it is taken');
    };
    const patch = { type: 'application/merge-patch+json', body: { status: { addresses: old } } } as const;
    await resource.patch({ name: 'node-1' }, patch, { subresource: 'status' });
    await until(addresses, { equals: 'node-1' });
    bench.api.intercept = () => undefined;
    await until(addresses, { equals: '127.0.0.1,node-1' });
  },
);

t.test(
  'the kubelet runs a pod that serves at its pod IP, reports it as ready, and stops it when it is deleted',
  async (t) => {
    const bench = await openKubelet(t);
    const port = await reservePort();
    const program = `require('net').createServer((s) => s.end('hello')).listen(${port}, () => console.log(process.pid))`;
    await bench.createPod('web', { containers: [main(['node', '-e', program])] });
    const pod = await bench.podUntil('web', isReady);
    t.match(pod.status, { phase: 'Running', qosClass: 'BestEffort', hostIP: '127.0.0.1' });
    t.match(pod.status?.containerStatuses, [{ ready: true, started: true, restartCount: 0, state: { running: {} } }]);
    const log = await until(async () => (await readContainerLog(bench, 'web')) || undefined);
    const socket = createConnection(port, pod.status?.podIP ?? '');
    const answer = await new Promise((resolve, reject) =>
      socket.once('data', (data) => resolve(data.toString())).once('error', reject),
    );
    t.equal(answer, 'hello');
    await bench.deletePod('web');
    await bench.podGone('web');
    t.notOk(processRuns(Number(log)));
    const told = (await bench.client.resource(events).list({ namespace: 'default' })).items.map(({ reason }) => reason);
    t.same(new Set(told), new Set(['Created', 'Started', 'Killing']));
  },
);

t.test('a kubelet that stops its pods when it shuts down runs their preStop hooks', async (t) => {
  const bench = await openKubelet(t);
  const ran = join(bench.directory, 'prestop-ran');
  const preStop = { exec: { command: ['touch', ran] } };
  await bench.createPod('web', { containers: [main(sh('exec sleep 3600'), { lifecycle: { preStop } })] });
  await bench.podUntil('web', isReady);
  await bench.kubelet.close();
  t.ok(existsSync(ran));
});

t.test('the kubelet fails a pod that does not fit the node, with the reason OutOfcpu or NodeAffinity', async (t) => {
  const bench = await openKubelet(t);
  await bench.createPod('huge', { containers: [main(sh('true'), { resources: { requests: { cpu: '10000' } } })] });
  await bench.createPod('elsewhere', { nodeSelector: { zone: 'b' }, containers: [main(sh('true'))] });
  t.match((await bench.podUntil('huge', ({ status }) => status?.phase === 'Failed')).status, { reason: 'OutOfcpu' });
  const other = await bench.podUntil('elsewhere', ({ status }) => status?.phase === 'Failed');
  t.match(other.status, { reason: 'NodeAffinity' });
});

t.test('the kubelet stops the process of a force-deleted pod', linux, async (t) => {
  const bench = await openKubelet(t);
  await bench.createPod('lost', { containers: [main(sh('echo $$$$; exec sleep 3600'))] });
  const pid = Number(
    await until(
      async () => (await bench.pod('lost'))?.status?.phase === 'Running' && (await readContainerLog(bench, 'lost')),
    ),
  );
  await bench.deletePod('lost', 0);
  await until(() => !processRuns(pid));
});

t.test(
  'a restarted kubelet adopts its running pods, and stops those that were deleted while it was down',
  linux,
  async (t) => {
    const bench = await openKubelet(t, { stopPodsOnClose: false });
    const pids: Record<string, number> = {};
    for (const name of ['stays', 'leaves']) {
      await bench.createPod(name, { containers: [main(sh('echo $$$$; exec sleep 3600'))] });
      await bench.podUntil(name, isReady);
      pids[name] = Number(await until(async () => (await readContainerLog(bench, name)) || undefined));
    }
    const { stays = 0, leaves = 0 } = pids;
    await bench.kubelet.close();
    t.ok(processRuns(stays) && processRuns(leaves), 'closing leaves them running');
    await bench.deletePod('leaves', 0);
    const logs = join(bench.directory, 'var-log/pods');
    mkdirSync(join(logs, 'default_foreign_u1'));
    await bench.start({ stopPodsOnClose: true });
    await until(() => !processRuns(leaves));
    const podsWithLogs = () => readdirSync(logs).map((name) => name.split('_')[1]);
    await until(() => !podsWithLogs().includes('leaves'));
    t.strictSame(podsWithLogs(), ['foreign', 'stays'], "the logs of another kubelet's pod stay");
    const pod = await bench.podUntil('stays', isReady);
    t.equal(pod.status?.containerStatuses?.[0]?.restartCount, 0);
    await bench.createPod('new', { containers: [main(sh('sleep 3600'))] });
    await bench.podUntil('new', isReady);
    t.ok(processRuns(stays));
    await bench.kubelet.close();
    t.notOk(processRuns(stays), 'closed with stopPodsOnClose it leaves none');
  },
);

t.test('the kubelet restores a pod status that another client overwrote', async (t) => {
  const bench = await openKubelet(t);
  await bench.createPod('web', { containers: [main(sh('sleep 3600'))] });
  await bench.podUntil('web', isReady);
  const body = { status: { conditions: [{ type: 'Ready', status: 'False', reason: 'NodeNotReady' }] } };
  const patch = { type: 'application/strategic-merge-patch+json', body } as const;
  await bench.client.resource(pods).patch({ namespace: 'default', name: 'web' }, patch, { subresource: 'status' });
  await bench.podUntil('web', isReady);
});

t.test(
  'the kubelet keeps restarting containers while the API server is unreachable, and reports their status afterwards',
  async (t) => {
    const bench = await openKubelet(t);
    await bench.createPod('web', { containers: [main(sh('echo run; sleep 0.3; exit 1'))] });
    await bench.podUntil('web', isReady);
    bench.api.intercept = () => {
      throw new Error('down');
    };
    await until(() => readContainerLog(bench, 'web', '?previous=true'), { equals: 'run\n' });
    bench.api.intercept = () => undefined;
    await bench.podUntil('web', ({ status }) => (status?.containerStatuses?.[0]?.restartCount ?? 0) >= 1);
  },
);

t.test("the kubelet's server requires a client certificate from the cluster's CA", async (t) => {
  const bench = await openKubelet(t);
  t.same(await bench.get('/healthz'), { status: 200, text: 'ok' });
  t.same(await bench.get('/healthz', {}), { status: 401, text: 'Unauthorized' });
  const { cert, key } = (await testCertificates()).foreign;
  t.equal((await bench.get('/healthz', { cert, key })).status, 401);
  t.equal((await bench.get('/nothing')).status, 404);
  const { kind, items } = JSON.parse((await bench.get('/pods')).text) as Readonly<Record<string, unknown>>;
  t.strictSame({ kind, items }, { kind: 'PodList', items: [] });
});

t.test("the kubelet's server keeps an idle connection open for longer than the API server does", async (t) => {
  const { port } = (await openKubelet(t)).kubelet;
  const socket = connect({ host: '127.0.0.1', port, ca: (await testCertificates()).ca });
  socket.write('GET /healthz HTTP/1.1\r\nHost: kubelet\r\n\r\n');
  t.match(String(await once(socket, 'data')), 'Keep-Alive: timeout=90');
  socket.destroy();
});

t.test(
  'the kubelet serves container logs with tailLines, limitBytes, timestamps, sinceSeconds, sinceTime and follow',
  async (t) => {
    const bench = await openKubelet(t);
    const gate = join(bench.directory, 'gate');
    await bench.createPod('logs', {
      restartPolicy: 'Never',
      containers: [main(sh(`echo one; echo two; while [ ! -e ${gate} ]; do sleep 0.02; done; echo three; printf end`))],
    });
    await until(() => readContainerLog(bench, 'logs'), { equals: 'one\ntwo\n' });
    t.equal(await readContainerLog(bench, 'logs', '?tailLines=1'), 'two\n');
    t.equal(await readContainerLog(bench, 'logs', '?tailLines=0'), '');
    const unlimited = ['tailLines', 'limitBytes', 'sinceSeconds'].map((name) => `${name}=${2n ** 63n - 1n}`);
    t.equal(await readContainerLog(bench, 'logs', `?${unlimited.join('&')}`), 'one\ntwo\n');
    t.equal(await readContainerLog(bench, 'logs', '?limitBytes=5'), 'one\nt');
    t.match(await readContainerLog(bench, 'logs', '?timestamps=True&tailLines=1'), /^\d{4}-\d\d-\d\dT[\d:.]+Z two\n$/);
    t.equal(await readContainerLog(bench, 'logs', '?sinceSeconds=3600'), 'one\ntwo\n');
    t.equal(await readContainerLog(bench, 'logs', `?sinceTime=${new Date(Date.now() + 60_000).toISOString()}`), '');
    const following = readContainerLog(bench, 'logs', '?follow=true');
    writeFileSync(gate, '');
    t.equal(await following, 'one\ntwo\nthree\nend');
    t.equal((await bench.get('/containerLogs/default/logs/other')).status, 404);
    t.equal((await bench.get('/containerLogs/default/logs/main?tailLines=-1')).status, 400);
  },
);

t.test(
  'a log request for a container that has not started fails with the reason why the container is waiting',
  async (t) => {
    const bench = await openKubelet(t);
    await bench.createPod('waits', {
      containers: [main(sh('true'), { envFrom: [{ configMapRef: { name: 'absent' } }] })],
    });
    await bench.podUntil('waits', ({ status }) => status?.containerStatuses?.[0]?.state?.waiting !== undefined);
    const { status, text } = await until(async () => {
      const answer = await bench.get('/containerLogs/default/waits/main');
      return answer.text.includes('CreateContainerConfigError') && answer;
    });
    t.equal(status, 400);
    t.equal(text, 'container "main" in pod "waits" is waiting to start: CreateContainerConfigError');
    t.same(await bench.get('/containerLogs/default/absent/main'), { status: 404, text: 'pod "absent" not found' });
  },
);

t.test(
  'the kubelet records a warning Event for a pod whose program listens on all addresses of the machine',
  linux,
  async (t) => {
    const bench = await openKubelet(t);
    const program = "require('net').createServer().listen(0, '0.0.0.0')";
    // Unsetting NODE_OPTIONS disables the preload script that binds Node.js programs to the pod IP, so this acts like any
    // other program.
    await bench.createPod('greedy', { containers: [main(sh(`unset NODE_OPTIONS; exec node -e "${program}"`))] });
    await bench.createPod('modest', { containers: [main(['node', '-e', program])] });
    const told = await until(async () => {
      const { items } = await bench.client.resource(events).list({ namespace: 'default' });
      return items.find(({ reason }) => reason === 'ListensOnAllAddresses');
    });
    t.match(told, { type: 'Warning', involvedObject: { name: 'greedy' }, message: /\$POD_IP/ });
  },
);

t.test(
  'the kubelet records a PortHeldByService Event before it starts a container whose port a Service occupies',
  async (t) => {
    const bench = await openKubelet(t);
    await bench.client.resource(services).create({
      apiVersion: 'v1',
      kind: 'Service',
      metadata: { name: 'front', namespace: 'default' },
      spec: { clusterIP: '127.30.0.5', ports: [{ port: 8080, protocol: 'TCP' }] },
    });
    await bench.createPod('plain', { containers: [main(sh('sleep 3600'), { ports: [{ containerPort: 8080 }] })] });
    await bench.podUntil('plain', isReady);
    const reasons = await until(async () => {
      const { items } = await bench.client.resource(events).list({ namespace: 'default' });
      const inOrder = [...items].sort(
        (a, b) => Number(a.metadata.resourceVersion) - Number(b.metadata.resourceVersion),
      );
      return items.length >= 3 && inOrder.map(({ reason }) => reason);
    });
    t.same(reasons, ['Created', 'PortHeldByService', 'Started']);
  },
);

t.test('the kubelet refuses a data directory that is in use, or that belongs to another node or cluster', async (t) => {
  const bench = await openKubelet(t);
  await bench.kubelet.close();
  await t.rejects(bench.start({ clusterId: 'other' }), { code: 'DATA_DIR_FOREIGN' });
  await t.rejects(bench.start({ nodeName: 'other' }), { code: 'DATA_DIR_FOREIGN' });
  await bench.start();
  await t.rejects(bench.start(), { code: 'DATA_DIR_IN_USE' });
});

t.test(
  'the kubelet can delete a pod that has a forged static pod annotation and an emptyDir nested deeper than the maximum path length',
  needs('Linux', 'GNU coreutils'),
  async (t) => {
    const bench = await openKubelet(t);
    const nest = `cd "$CONTAINER_ROOT/deep"; for i in $(seq 25); do mkdir ${'d'.repeat(200)}; cd -P ${'d'.repeat(200)}; done`;
    const done = join(bench.directory, 'nested');
    await bench.client.resource(pods).create({
      apiVersion: 'v1',
      kind: 'Pod',
      metadata: { name: 'odd', namespace: 'default', annotations: { 'kubernetes.io/config.source': 'file' } },
      spec: {
        nodeName: 'node-1',
        terminationGracePeriodSeconds: 1,
        volumes: [{ name: 'deep', emptyDir: {} }],
        containers: [
          main(sh(`${nest}; touch ${done}; exec sleep 3600`), { volumeMounts: [{ name: 'deep', mountPath: '/deep' }] }),
        ],
      },
    });
    await until(() => existsSync(done));
    t.ok((await measureDirectoryUsage(bench.directory)).inodes > 25);
    await bench.client.resource(pods).delete({ name: 'odd', namespace: 'default' });
    await until(async () => (await bench.pod('odd')) === undefined);
  },
);
