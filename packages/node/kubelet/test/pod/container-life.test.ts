/**
 * Tests the lifecycle of a pod's containers on a kubelet: start order, environment variables, restarts, probes, hooks
 * and termination.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { until } from '@flotilla/base/test/support/until';
import { reservePort } from '@flotilla/wire/test/support/reserve-ports';
import t from 'tap';
import { configMaps, encodeDockerOptions, events, pods, secrets, type Pod } from '@flotilla/api';
import { isReady, main, openKubelet, sh, readContainerLog } from '../support/kubelet-bench.ts';

const linux = { skip: process.platform !== 'linux' && 'needs Linux' };

t.test(
  'the kubelet restarts an exited container immediately the first time, and with a back-off after that',
  async (t) => {
    const bench = await openKubelet(t);
    await bench.createPod('crash', { containers: [main(sh('echo "run"; exit 3'))] });
    const pod = await bench.podUntil(
      'crash',
      ({ status }) => status?.containerStatuses?.[0]?.state?.waiting?.reason === 'CrashLoopBackOff',
    );
    t.match(pod.status, { phase: 'Running' });
    t.match(pod.status?.containerStatuses?.[0], {
      restartCount: 1,
      ready: false,
      state: { waiting: { message: /^back-off 10s restarting failed container=main pod=crash_default\(/ } },
      lastState: { terminated: { exitCode: 3, reason: 'Error' } },
    });
    t.equal(await readContainerLog(bench, 'crash', '?previous=true'), 'run\n');
  },
);

t.test('the kubelet restarts a container whose process was killed', linux, async (t) => {
  const bench = await openKubelet(t);
  await bench.createPod('web', { containers: [main(sh('echo $$$$; exec sleep 3600'))] });
  await bench.podUntil('web', isReady);
  const first = Number(await until(async () => (await readContainerLog(bench, 'web')) || undefined));
  process.kill(first, 'SIGKILL');
  const pod = await bench.podUntil(
    'web',
    (one) => isReady(one) && one.status?.containerStatuses?.[0]?.restartCount === 1,
  );
  t.match(pod.status?.containerStatuses?.[0]?.lastState, { terminated: { exitCode: 137 } });
});

t.test("a pod that is not restarted ends as Succeeded or Failed, according to its container's exit code", async (t) => {
  const bench = await openKubelet(t);
  await bench.createPod('good', { restartPolicy: 'OnFailure', containers: [main(sh('exit 0'))] });
  await bench.createPod('bad', { restartPolicy: 'Never', containers: [main(sh('exit 4'))] });
  const good = await bench.podUntil('good', ({ status }) => status?.phase === 'Succeeded');
  t.match(good.status?.containerStatuses?.[0]?.state, { terminated: { exitCode: 0, reason: 'Completed' } });
  const bad = await bench.podUntil('bad', ({ status }) => status?.phase === 'Failed');
  t.match(bad.status?.containerStatuses?.[0]?.state, { terminated: { exitCode: 4, reason: 'Error' } });
  t.notOk(isReady(bad));
  await bench.deletePod('good');
  await bench.podGone('good');
});

t.test('init containers run sequentially before the regular containers', async (t) => {
  const bench = await openKubelet(t);
  const write = (word: string) => sh(`echo ${word} >> shared/order`);
  const volumeMounts = [{ name: 'shared', mountPath: '/shared' }];
  await bench.createPod('steps', {
    restartPolicy: 'Never',
    volumes: [{ name: 'shared', emptyDir: {} }],
    initContainers: [
      { name: 'one', image: 'none', command: write('one'), volumeMounts },
      { name: 'two', image: 'none', command: write('two'), volumeMounts },
    ],
    containers: [main(sh('cat shared/order'), { volumeMounts })],
  });
  const pod = await bench.podUntil('steps', ({ status }) => status?.phase === 'Succeeded');
  t.equal(await readContainerLog(bench, 'steps'), 'one\ntwo\n');
  t.match(
    pod.status?.conditions?.find(({ type }) => type === 'Initialized'),
    { status: 'True' },
  );
});

t.test('a failed init container fails a pod whose restartPolicy is Never', async (t) => {
  const bench = await openKubelet(t);
  await bench.createPod('fails', {
    restartPolicy: 'Never',
    initContainers: [{ name: 'init', image: 'none', command: sh('exit 1') }],
    containers: [main(sh('true'))],
  });
  const pod = await bench.podUntil('fails', ({ status }) => status?.phase === 'Failed');
  t.match(pod.status?.containerStatuses, [{ state: { waiting: { reason: 'PodInitializing' } } }]);
});

t.test(
  'environment variables come from pod fields, ConfigMaps and Secrets, and are expanded in container arguments',
  async (t) => {
    const bench = await openKubelet(t);
    const metadata = { name: 'config', namespace: 'default' };
    await bench.client
      .resource(configMaps)
      .create({ apiVersion: 'v1', kind: 'ConfigMap', metadata, data: { colour: 'blue' } });
    const data = { word: Buffer.from('open sesame').toString('base64') };
    await bench.client.resource(secrets).create({ apiVersion: 'v1', kind: 'Secret', metadata, data, type: 'Opaque' });
    await bench.createPod('env', {
      restartPolicy: 'Never',
      volumes: [{ name: 'files', secret: { secretName: 'config', defaultMode: 0o400 } }],
      containers: [
        main(sh('echo "$0|$FROM_word|$NODE|$LABEL|$IP|$POD_IP|$(cat secrets/word)"'), {
          args: ['$(COLOUR)-$$(COLOUR)-$(UNKNOWN)'],
          envFrom: [{ prefix: 'FROM_', secretRef: { name: 'config' } }],
          env: [
            { name: 'COLOUR', valueFrom: { configMapKeyRef: { name: 'config', key: 'colour' } } },
            { name: 'NODE', valueFrom: { fieldRef: { fieldPath: 'spec.nodeName' } } },
            { name: 'LABEL', valueFrom: { fieldRef: { fieldPath: "metadata.labels['app']" } } },
            { name: 'IP', valueFrom: { fieldRef: { fieldPath: 'status.podIP' } } },
          ],
          volumeMounts: [{ name: 'files', mountPath: '/secrets' }],
        }),
      ],
    });
    const pod = await bench.podUntil('env', ({ status }) => status?.phase === 'Succeeded');
    const ip = pod.status?.podIP;
    const ownIp = process.platform === 'linux' ? ip : '';
    t.equal(
      await readContainerLog(bench, 'env'),
      `blue-$(COLOUR)-$(UNKNOWN)|open sesame|node-1|env|${ip}|${ownIp}|open sesame\n`,
    );
  },
);

t.test('a container that cannot be created waits with the reason in its status', async (t) => {
  const bench = await openKubelet(t);
  await bench.createPod('waits', {
    containers: [main(sh('sleep 3600'), { envFrom: [{ configMapRef: { name: 'later' } }] })],
  });
  await bench.createPod('no-command', { containers: [{ name: 'main', image: 'none' }] });
  await bench.createPod('volume', {
    volumes: [{ name: 'disk', nfs: { server: 's', path: '/' } }],
    containers: [main(sh('true'))],
  });
  const waiting = (reason: string, text: RegExp) => (pod: Pod) => {
    const state = pod.status?.containerStatuses?.[0]?.state?.waiting;
    return state?.reason === reason && text.test(state.message ?? '');
  };
  await bench.podUntil('waits', waiting('CreateContainerConfigError', /configmap "later" not found/));
  await bench.podUntil('no-command', waiting('CreateContainerError', /no images/));
  const pod = await bench.podUntil('volume', waiting('ContainerCreating', /nfs volumes are not supported/));
  t.equal(pod.status?.phase, 'Pending');
});

t.test(
  "startup and readiness probes gate a pod's readiness, and a failed liveness probe restarts the container",
  async (t) => {
    const bench = await openKubelet(t);
    const gate = join(bench.directory, 'gate');
    await bench.createPod('probed', {
      containers: [
        main(sh('sleep 3600'), {
          startupProbe: { exec: { command: sh('true') }, periodSeconds: 1 },
          readinessProbe: { exec: { command: ['test', '-e', '$(GATE)'] }, periodSeconds: 1, failureThreshold: 1 },
          env: [{ name: 'GATE', value: gate }],
        }),
      ],
    });
    const started = await bench.podUntil('probed', ({ status }) => status?.containerStatuses?.[0]?.started);
    t.notOk(isReady(started));
    t.match(
      started.status?.conditions?.find(({ type }) => type === 'Ready'),
      { reason: 'ContainersNotReady' },
    );
    writeFileSync(gate, '');
    await bench.podUntil('probed', isReady);

    const port = await reservePort();
    const program = `const up = Date.now(); require('http').createServer((q, r) => { r.statusCode = q.url === '/ok' ? 204 : 500; r.end() }).listen(${port})`;
    await bench.createPod('http', {
      terminationGracePeriodSeconds: 1,
      containers: [
        main(['node', '-e', program], {
          ports: [{ name: 'web', containerPort: port }],
          startupProbe: { httpGet: { path: '/ok', port }, periodSeconds: 1, failureThreshold: 1000 },
          readinessProbe: { httpGet: { path: '/ok', port: 'web' } },
          livenessProbe: {
            httpGet: { path: '/broken', port },
            periodSeconds: 1,
            failureThreshold: 2,
            initialDelaySeconds: 1,
          },
        }),
      ],
    });
    await bench.podUntil('http', isReady);
    await bench.podUntil('http', ({ status }) => (status?.containerStatuses?.[0]?.restartCount ?? 0) >= 1);
  },
);

t.test(
  'pod deletion sends SIGTERM first, and a second deletion with a shorter grace period shortens the wait',
  async (t) => {
    const bench = await openKubelet(t);
    await bench.createPod('polite', {
      containers: [main(sh('trap "exit 0" TERM; echo up; while :; do sleep 0.05; done'))],
    });
    await bench.createPod('stubborn', {
      containers: [main(sh('trap "" TERM; echo up; while :; do sleep 0.05; done'))],
    });
    for (const name of ['polite', 'stubborn']) await until(() => readContainerLog(bench, name), { equals: 'up\n' });
    await bench.deletePod('polite', 3600);
    await bench.podGone('polite');
    await bench.deletePod('stubborn', 3600);
    await bench.podUntil('stubborn', ({ metadata }) => metadata.deletionTimestamp !== undefined);
    await bench.deletePod('stubborn', 1);
    await t.resolves(bench.podGone('stubborn'), 'both are gone long before their first grace period ends');
  },
);

t.test('the postStart hook runs after a container starts, and the preStop hook before it stops', async (t) => {
  const bench = await openKubelet(t);
  const mark = (name: string): string => join(bench.directory, name);
  await bench.createPod('hooks', {
    containers: [
      main(sh('exec sleep 3600'), {
        lifecycle: {
          postStart: { exec: { command: ['touch', mark('after-start')] } },
          preStop: { exec: { command: ['touch', mark('before-stop')] } },
        },
      }),
    ],
  });
  await bench.podUntil('hooks', isReady);
  t.ok(existsSync(mark('after-start')));
  t.notOk(existsSync(mark('before-stop')));
  await bench.deletePod('hooks');
  await bench.podGone('hooks');
  t.ok(existsSync(mark('before-stop')));
});

t.test('a pod with Docker options reports its failed postStart hook in the termination message', async (t) => {
  const bench = await openKubelet(t);
  const lifecycle = { postStart: { exec: { command: sh('echo broken; exit 1') } } };
  const containers = [main(sh('exec sleep 3600'), { lifecycle })];
  await bench.createPod('hook', { restartPolicy: 'Never', containers }, { annotations: encodeDockerOptions({}) });
  const { status } = await bench.podUntil('hook', (pod) => pod.status?.phase === 'Failed');
  t.match(status?.containerStatuses?.[0]?.state?.terminated?.message, 'the post_start hook failed: broken');
});

t.test('the kubelet does not repeat a preStop hook that a client has run', async (t) => {
  const bench = await openKubelet(t);
  const mark = join(bench.directory, 'ran');
  const containers = [main(sh('exec sleep 3600'), { lifecycle: { preStop: { exec: { command: ['touch', mark] } } } })];
  await bench.createPod('hook', { containers }, { annotations: encodeDockerOptions({ hasRunPreStop: true }) });
  await bench.podUntil('hook', isReady);
  await bench.deletePod('hook');
  await bench.podGone('hook');
  t.notOk(existsSync(mark));
});

t.test('the pod IP appears in the status while a postStart hook is still running', async (t) => {
  const bench = await openKubelet(t);
  const seen = join(bench.directory, 'seen');
  const postStart = { exec: { command: sh(`until [ -e ${seen} ]; do sleep 0.05; done`) } };
  await bench.createPod('early', { containers: [main(sh('exec sleep 3600'), { lifecycle: { postStart } })] });
  await bench.podUntil('early', ({ status }) => status?.podIP !== undefined);
  writeFileSync(seen, '');
  await bench.podUntil('early', isReady);
});

t.test(
  "a container that fails its liveness probe is stopped with its preStop hook, the probe's grace period and an Event",
  async (t) => {
    const bench = await openKubelet(t);
    const ran = join(bench.directory, 'prestop-ran');
    await bench.createPod('unwell', {
      terminationGracePeriodSeconds: 3600,
      containers: [
        main(sh(`trap "" TERM; touch ${ran}-trapped; while :; do sleep 0.05; done`), {
          lifecycle: { preStop: { exec: { command: sh(`echo ran >> ${ran}`) } } },
          livenessProbe: {
            exec: { command: sh(`test ! -e ${ran}-trapped`) },
            periodSeconds: 1,
            failureThreshold: 1,
            // This grace period must be long enough for the preStop hook to start its shell.
            terminationGracePeriodSeconds: 6,
          },
        }),
      ],
    });
    const restarts = (pod: Pod): number => pod.status?.containerStatuses?.[0]?.restartCount ?? 0;
    const pod = await bench.podUntil('unwell', (one) => restarts(one) === 1);
    t.match(pod.status?.containerStatuses?.[0]?.lastState, { terminated: { exitCode: 137 } });
    t.match(readFileSync(ran, 'utf8'), /^ran\n/, 'the hook of the first container ran');
    const { items } = await bench.client.resource(events).list({ namespace: 'default' });
    t.ok(items.some(({ message }) => message === 'Container main failed liveness probe, will be restarted'));
  },
);

t.test(
  'if a pod is deleted while a failed liveness probe is stopping its container, preStop runs only once and the earlier kill deadline applies',
  async (t) => {
    const bench = await openKubelet(t);
    const ran = join(bench.directory, 'prestop-ran');
    await bench.createPod('twice', {
      terminationGracePeriodSeconds: 3600,
      containers: [
        main(sh('exec sleep 3600'), {
          lifecycle: { preStop: { exec: { command: sh(`echo ran >> ${ran}; sleep 3600`) } } },
          livenessProbe: { exec: { command: ['false'] }, periodSeconds: 1, failureThreshold: 1 },
        }),
      ],
    });
    await until(() => existsSync(ran) && readFileSync(ran, 'utf8') !== '');
    await bench.deletePod('twice', 1);
    await bench.podGone('twice');
    t.equal(readFileSync(ran, 'utf8'), 'ran\n');
  },
);

t.test("the kubelet keeps a pod's terminal phase and reason when its containers terminate later", async (t) => {
  const bench = await openKubelet(t);
  await bench.createPod('evicted', { containers: [main(sh('exec sleep 3600'))] });
  await bench.podUntil('evicted', isReady);
  const body = { status: { phase: 'Failed', reason: 'Evicted', message: 'somebody wanted it' } };
  const patch = { type: 'application/strategic-merge-patch+json', body } as const;
  await bench.client.resource(pods).patch({ namespace: 'default', name: 'evicted' }, patch, { subresource: 'status' });
  const ended = await bench.podUntil(
    'evicted',
    ({ status }) => status?.containerStatuses?.[0]?.state?.terminated !== undefined,
  );
  t.match(ended.status, { phase: 'Failed', reason: 'Evicted', message: 'somebody wanted it' });
});

t.test('a terminating pod becomes unready when its readiness probe fails', async (t) => {
  const bench = await openKubelet(t);
  const drained = join(bench.directory, 'drained');
  const readinessProbe = { exec: { command: ['test', '!', '-e', drained] }, periodSeconds: 1, failureThreshold: 1 };
  const lifecycle = { preStop: { exec: { command: sh(`touch ${drained}; exec sleep 3600`) } } };
  await bench.createPod('ending', { containers: [main(sh('exec sleep 3600'), { readinessProbe, lifecycle })] });
  await bench.podUntil('ending', isReady);
  await bench.deletePod('ending', 3600);
  const { status, metadata } = await bench.podUntil('ending', (pod) => !isReady(pod));
  t.equal(status?.phase, 'Running');
  t.ok(status?.conditions?.every((one) => one.observedGeneration === metadata.generation));
  await bench.deletePod('ending', 1);
  await bench.podGone('ending');
});
