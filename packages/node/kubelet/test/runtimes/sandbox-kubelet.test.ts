/** Tests a kubelet on the sandbox runtime: pod networks, volume mounts, termination messages and Service variables. */
import t from 'tap';
import { configMaps, services, type Service } from '@flotilla/api';
import { whereAllowed } from '@flotilla/runtime/test/support/sandbox-bench';
import { openSandboxKubelet } from '../support/sandbox-kubelet.ts';
import { isReady, main, sh } from '../support/kubelet-bench.ts';

await t.test(
  'two sandboxed pods listen on the same port, see a ConfigMap at its mount path, and pass their probes',
  whereAllowed,
  async (test) => {
    const bench = await openSandboxKubelet(test);
    const metadata = { name: 'settings', namespace: 'default' };
    const data = { colour: 'blue' };
    await bench.client.resource(configMaps).create({ apiVersion: 'v1', kind: 'ConfigMap', metadata, data });
    const server = `require('http').createServer((_, answer) => answer.end()).listen(80)`;
    for (const name of ['one', 'two']) {
      await bench.createPod(name, {
        volumes: [{ name: 'settings', configMap: { name: 'settings' } }],
        containers: [
          main(['node', '-e', server], {
            volumeMounts: [{ name: 'settings', mountPath: '/etc/myapp' }],
            startupProbe: { exec: { command: sh('grep -q blue /etc/myapp/colour') }, periodSeconds: 1 },
            readinessProbe: { httpGet: { port: 80 }, periodSeconds: 1 },
          }),
        ],
      });
    }
    const [one, two] = [await bench.podUntil('one', isReady), await bench.podUntil('two', isReady)];
    test.match(one.status?.podIP, /^10\.244\.0\./);
    test.not(one.status?.podIP, two.status?.podIP);
  },
);

await t.test(
  'the kubelet rejects a subPath that escapes its volume through a symlink that another container created',
  whereAllowed,
  async (test) => {
    const bench = await openSandboxKubelet(test);
    await bench.createPod('curious', {
      volumes: [{ name: 'shared', emptyDir: {} }],
      initContainers: [
        {
          ...main(sh('ln -s / /shared/out'), { volumeMounts: [{ name: 'shared', mountPath: '/shared' }] }),
          name: 'link',
        },
      ],
      containers: [
        main(sh('sleep 3600'), { volumeMounts: [{ name: 'shared', mountPath: '/all', subPath: 'out/root' }] }),
      ],
    });
    const pod = await bench.podUntil('curious', ({ status }) =>
      status?.containerStatuses?.some(({ state }) => state?.waiting?.reason === 'CreateContainerConfigError'),
    );
    test.match(pod.status?.containerStatuses?.[0]?.state?.waiting?.message, /escapes the volume/);
  },
);

await t.test(
  'sandboxed containers write termination messages, and get environment variables for Services',
  whereAllowed,
  async (test) => {
    const bench = await openSandboxKubelet(test);
    const metadata = { name: 'my-web', namespace: 'default' };
    const ports = [{ name: 'http', port: 80, protocol: 'TCP' }];
    await bench.client
      .resource(services)
      .create({ apiVersion: 'v1', kind: 'Service', metadata, spec: { clusterIP: '10.96.0.7', ports } } as Service);
    const variables = '"$MY_WEB_SERVICE_HOST $MY_WEB_SERVICE_PORT_HTTP $MY_WEB_PORT_80_TCP"';
    const cases: Readonly<Record<string, readonly [script: string, message: string | undefined, more?: object]>> = {
      file: [`echo -n ${variables} > /dev/termination-log`, '10.96.0.7 80 tcp://10.96.0.7:80'],
      elsewhere: ['echo -n moved > /tmp/words; exit 1', 'moved', { terminationMessagePath: '/tmp/words' }],
      log: ['echo first; echo last; exit 1', 'first\nlast\n', { terminationMessagePolicy: 'FallbackToLogsOnError' }],
      silent: ['echo nothing to say; exit 1', undefined],
    };
    for (const [name, [script, , more]] of Object.entries(cases)) {
      await bench.createPod(name, { restartPolicy: 'Never', containers: [main(sh(script), more)] });
    }
    for (const [name, [, message]] of Object.entries(cases)) {
      const pod = await bench.podUntil(name, ({ status }) => ['Succeeded', 'Failed'].includes(status?.phase ?? ''));
      test.equal(pod.status?.containerStatuses?.[0]?.state?.terminated?.message, message, name);
    }
  },
);
