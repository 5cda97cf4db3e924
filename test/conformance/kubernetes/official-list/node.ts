/** Scenarios for the kubelet: environments, commands, hooks, probes, security contexts and changes of running pods. */
import type { Pod, Service } from '@flotilla/api';
import { startAgent } from './agent.ts';
import { type Scenarios, type Session, container, podTemplate, shell } from './session.ts';
import { createData, resourceFields, resources } from './volumes.ts';

const never = { restartPolicy: 'Never' };
const hasContainer = (s: Session, pod: string, status: object) =>
  s.has(`pods/${pod}`, { status: { containerStatuses: [status] } });
const variables = (sources: readonly object[]) => sources.map((valueFrom, n) => ({ name: `V${n}`, valueFrom }));
const printVariables = 'env | sort | sed -n "s/^V.=//p"';

/** Probes with a generous timeout. The startup probe keeps a slow start of the agent from causing a restart. */
function probing(handler: object): object {
  const pace = { periodSeconds: 1, timeoutSeconds: 60 };
  return {
    startupProbe: { tcpSocket: { port: 9000 }, failureThreshold: 180, ...pace },
    readinessProbe: { httpGet: { port: 8080, path: '/tick' }, ...pace },
    livenessProbe: { ...handler, failureThreshold: 1, ...pace },
  };
}

export const nodeScenarios: Scenarios = {
  async 'a liveness probe over exec, HTTP, gRPC or TCP restarts its container only when it fails'(s, t) {
    const handlers = {
      exec: { exec: shell('! test -e /tmp/sick') },
      http: { httpGet: { port: 8081 } },
      grpc: { grpc: { port: 9000 } },
      tcp: { tcpSocket: { port: 8081 } },
    };
    const check = async ([name, handler]: [string, object]) => {
      await startAgent(s, name, probing(handler));
      await s.serves(`pods/${name}/log`, /(?:tick.*?){6}/su);
      t.has(await s.get(`pods/${name}`), { status: { containerStatuses: [{ restartCount: 0 }] } });
      for (const restartCount of { tcp: [], http: [1, 2] }[name] ?? [1]) {
        await s.exec(name, 'touch /tmp/sick');
        await hasContainer(s, name, { restartCount, ready: true });
      }
    };
    await Promise.all(Object.entries(handlers).map(check));
  },

  async 'a pod is not ready before its initial delay or while its readiness probe fails, and is not restarted'(s, t) {
    await s.startPod('failing', { readinessProbe: { exec: shell('false'), periodSeconds: 2, failureThreshold: 1 } });
    await s.startPod('late', { readinessProbe: { exec: shell('true'), periodSeconds: 1, initialDelaySeconds: 8 } });
    await hasContainer(s, 'late', { ready: true, restartCount: 0 });
    const { status } = await s.get<Pod>('pods/late');
    const readyAt = status?.conditions?.find(({ type }) => type === 'Ready')?.lastTransitionTime ?? '';
    t.ok(Date.parse(readyAt) - Date.parse(status?.containerStatuses?.[0]?.state?.running?.startedAt ?? '') >= 8000);
    await hasContainer(s, 'failing', { ready: false, restartCount: 0 });
  },

  async 'postStart and preStop hooks run a command or call another pod over HTTP'(s) {
    const host = await startAgent(s, 'witness');
    const hooks = {
      exec: (path: string) => ({ exec: shell(`wget -qO- ${host}:8080${path}`) }),
      http: (path: string) => ({ httpGet: { host, port: 8080, path } }),
    };
    for (const [name, hook] of Object.entries(hooks)) {
      const lifecycle = { postStart: hook(`/${name}-start`), preStop: hook(`/${name}-stop`) };
      await s.startPod(
        name,
        { ...shell('trap exit TERM; sleep 999 & wait'), lifecycle },
        { terminationGracePeriodSeconds: 60 },
      );
      await s.delete(`pods/${name}`);
    }
    await s.serves('pods/witness/log', 'listening\n/exec-start\n/exec-stop\n/http-start\n/http-stop\n');
  },

  async 'variables come from single keys or all keys of ConfigMaps and Secrets, with any printable prefix'(s) {
    await createData(s, 'data');
    const name = 'data';
    const env = variables([{ configMapKeyRef: { name, key: 'key' } }, { secretKeyRef: { name, key: 'key' } }]);
    const envFrom = [
      { configMapRef: { name } },
      { configMapRef: { name }, prefix: '1-' },
      { secretRef: { name }, prefix: '@.' },
    ];
    await s.startPod('pod', { env, envFrom });
    await s.prints(
      'pod',
      'xargs -0n1 </proc/$(pidof sleep)/environ | grep -E "^V.=|key=" | sort',
      '1-key=public @.key=private V0=public V1=private key=public',
    );
  },

  async "variables give a pod its identity, addresses and resources, and its namespace's Services"(s, t) {
    const service = await s.create<Service>('services', 'my-db', { spec: { ports: [{ port: 5432 }] } });
    const env = variables(resourceFields.map((resource) => ({ resourceFieldRef: { resource } })));
    await s.startPod(
      'amounts',
      {},
      { containers: [container('main', { env, resources }), container('unlimited', { env })] },
    );
    await s.prints('amounts', printVariables, '2 67108864 1 33554432');
    await s.prints('amounts/unlimited', printVariables, /^[1-9]\d* [1-9]\d{8,} 0 0$/u);
    const paths = [
      'metadata.name',
      'metadata.namespace',
      'metadata.uid',
      'status.podIP',
      'status.hostIP',
      'status.hostIPs',
    ];
    const [{ name: nodeName, address }] = s.cluster.nodes;
    const { metadata, status } = await s.startPod(
      'pod',
      { env: variables(paths.map((fieldPath) => ({ fieldRef: { fieldPath } }))) },
      { nodeName },
    );
    t.equal(status?.hostIP, address);
    await s.prints(
      'pod',
      printVariables,
      ['pod', s.namespace, metadata.uid, status?.podIP, address, address].join(' '),
    );
    await s.prints(
      'pod',
      'echo $MY_DB_SERVICE_HOST $MY_DB_SERVICE_PORT $MY_DB_PORT_5432_TCP',
      `${service.spec.clusterIP} 5432 tcp://${service.spec.clusterIP}:5432`,
    );
  },

  async "command and args replace the image's default, and variables are expanded in them and in each other"(s) {
    const env = [
      { name: 'A', value: 'a' },
      { name: 'B', value: '$(A)b' },
    ];
    await s.createPod('args', { env, args: ['echo', '$(B)'] }, never);
    await s.createPod('both', { env, command: ['echo', '$(A)'], args: ['$(B)'] }, never);
    await s.startPod('default');
    await s.serves('pods/args/log', 'ab\n');
    await s.serves('pods/both/log', 'a ab\n');
    await s.prints('default', 'xargs -0 </proc/$(pidof sleep)/cmdline', 'sleep 1000000000');
  },

  async 'a termination message comes from its file, or from the log only if the container has failed'(s) {
    const fallback = { terminationMessagePolicy: 'FallbackToLogsOnError' };
    const cases = [
      ['printf log', fallback, undefined],
      ['printf log; exit 1', fallback, 'log'],
      ['printf log; printf file >/dev/termination-log', fallback, 'file'],
      [
        'printf file >/dev/other',
        { terminationMessagePath: '/dev/other', securityContext: { runAsUser: 10_000 } },
        'file',
      ],
    ] as const;
    await s.createPod(
      'pod',
      {},
      { ...never, containers: cases.map(([script, fields], n) => container(`c${n}`, { ...shell(script), ...fields })) },
    );
    await s.has('pods/pod', {
      status: { containerStatuses: cases.map(([, , message]) => ({ state: { terminated: { message } } })) },
    });
  },

  async 'the restart policy decides the phase and restart count of a container that fails, succeeds and then runs'(s) {
    const main = {
      ...shell('mkdir /v/1 && exit 1; mkdir /v/2 || exec sleep 999'),
      volumeMounts: [{ name: 'v', mountPath: '/v' }],
    };
    const cases = [
      ['Never', 'Failed', /"Error"/u],
      ['OnFailure', 'Succeeded', /"Completed"/u],
      ['Always', 'Running', /running/u],
    ] as const;
    await Promise.all(
      cases.map(async ([restartPolicy, phase, state], restartCount) => {
        const name = restartPolicy.toLowerCase();
        await s.createPod(name, main, { restartPolicy, volumes: [{ name: 'v', emptyDir: {} }] });
        await s.has(`pods/${name}`, {
          status: { phase, containerStatuses: [{ restartCount, state, ready: phase === 'Running' }] },
        });
        await s.delete(`pods/${name}`);
      }),
    );
  },

  async 'with restartPolicy Always, init containers run once, and a failing one is repeated and blocks the others'(s) {
    const starting = (script: string) => ({
      initContainers: [container('one', shell(script)), container('two', shell('true'))],
    });
    await s.createPod('bad', {}, starting('false'));
    await s.startPod('good', {}, starting('true'));
    const [done, waiting] = [{ ready: true, restartCount: 0, state: /Completed/u }, { state: /PodInitializing/u }];
    await s.has('pods/good', { status: { initContainerStatuses: [done, done] } });
    await s.has('pods/bad', {
      status: {
        phase: 'Pending',
        initContainerStatuses: [{ restartCount: /[2-9]/u }, waiting],
        containerStatuses: [waiting],
      },
    });
  },

  async "the security contexts of a pod and its containers set the user, the privileges and the root's writability"(s) {
    const containers = [
      container('main'),
      container('own', {
        securityContext: {
          runAsUser: 65_534,
          runAsGroup: 7,
          allowPrivilegeEscalation: false,
          readOnlyRootFilesystem: true,
        },
      }),
      container('root', { securityContext: { runAsUser: 0, privileged: false, readOnlyRootFilesystem: false } }),
    ];
    await s.startPod('pod', {}, { containers, securityContext: { runAsUser: 1001, runAsGroup: 2002 } });
    await s.prints('pod', 'id -u; id -g', '1001 2002');
    await s.prints(
      'pod/own',
      'id -u; id -g; grep NoNewPrivs /proc/self/status; touch /tmp/a',
      /^65534 7 NoNewPrivs: 1 .*Read-only file system$/u,
    );
    await s.prints('pod/root', 'touch /a && echo written; ip link set lo down', /^written .*not permitted$/u);
  },

  async 'a safe sysctl takes effect, and a malformed one is rejected'(s, t) {
    const setting = (name: string) => ({ securityContext: { sysctls: [{ name, value: '1' }] } });
    await t.rejects(s.createPod('pod', {}, setting('kernel..a-')), /sysctls\[0\].name: Invalid value/u);
    await s.startPod('pod', {}, setting('kernel.shm_rmid_forced'));
    await s.prints('pod', 'cat /proc/sys/kernel/shm_rmid_forced', '1');
  },

  async "a pod's generation counts changes of its spec and its deletion, and the kubelet honors a new deadline"(s, t) {
    const { spec } = podTemplate('pod', { resources: { limits: { cpu: '100m', memory: '64Mi' } } });
    const metadata = { generation: 100, finalizers: ['example.com/hold'] };
    t.has(await s.create('pods', 'pod', { metadata, spec }), {
      metadata: { generation: 1 },
      status: { qosClass: 'Guaranteed' },
    });
    await s.patch('pods/pod', { metadata: { annotations: { a: 'b' } } });
    await s.has('pods/pod', { metadata: { generation: 1 }, status: { phase: 'Running', observedGeneration: 1 } });
    await s.patch('pods/pod', { spec: { activeDeadlineSeconds: 9999 } });
    await s.has('pods/pod', { status: { observedGeneration: 2 } });
    await s.patch('pods/pod', { spec: { activeDeadlineSeconds: 1 } });
    await s.has('pods/pod', { status: { phase: 'Failed', reason: 'DeadlineExceeded' } });
    t.has(await s.call('DELETE', 'pods/pod'), { metadata: { generation: 4 } });
    await s.patch('pods/pod', { metadata: { finalizers: null } });
  },

  async 'ephemeral containers are added to a running pod by a patch and by an update'(s) {
    await s.startPod('pod');
    await s.patch('pods/pod/ephemeralcontainers', {
      spec: { ephemeralContainers: [container('one', shell('echo one'))] },
    });
    await s.update<Pod>('pods/pod/ephemeralcontainers', ({ spec }) => ({
      spec: {
        ...spec,
        ephemeralContainers: [...(spec.ephemeralContainers ?? []), container('two', shell('echo two'))],
      },
    }));
    for (const name of ['one', 'two']) await s.serves(`pods/pod/log?container=${name}`, `${name}\n`);
  },

  async 'a pod is scheduled with the overhead of its RuntimeClass, and rejected once that class is deleted'(s, t) {
    for (const [name, podFixed] of Object.entries({ light: undefined, heavy: { cpu: '10m' } })) {
      await s.create('runtimeclasses', name, { handler: 'runc', overhead: podFixed && { podFixed } });
      await s.createPod(name, {}, { runtimeClassName: name });
      await s.has(`pods/${name}`, { spec: { nodeName: /^(?!null)/u, overhead: podFixed } });
      await s.delete(`runtimeclasses/${name}`);
      const pod = { ...podTemplate('late', {}, { runtimeClassName: name }), metadata: { name: 'late' } };
      await s.sees('a new pod', () => s.send('POST', 'pods?dryRun=All', pod), { code: 403 });
    }
    await t.rejects(s.createPod('pod', {}, { runtimeClassName: 'unknown' }), /Forbidden/u);
  },
};
