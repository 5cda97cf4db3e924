/** Tests the calls, Events and waiting reasons with which the kubelet pulls, starts, resizes and stops a container. */
import type { Container, ResourceRequirements } from '@flotilla/api';
import { OperatingError } from '@flotilla/base';
import { containerStarter, sandboxStarter } from '../../dist/container/container-starter.js';
import { createContainerStops } from '../../dist/container/container-stops.js';
import { withHostPrograms } from '../../dist/container/host-programs.js';
import {
  createImagePuller,
  type ImagePuller,
  type ImagePullerOptions,
  type ImageRequest,
} from '../../dist/container/image-pull.js';
import { createPolicyGate } from '../../dist/container/policy-gate.js';
import { createResizer } from '../../dist/container/resizer.js';
import { createSharedImages } from '../../dist/container/shared-images.js';
import type { ContainerView } from '../../dist/pod/pod-view.js';
import { hookRunner } from '../../dist/probe/check.js';
import {
  containerWith,
  fake,
  fakeClient,
  podWith,
  running,
  sandbox,
  staticPod,
  tenantNamespace,
  type PodSketch,
  type Sketch,
  viewOf,
} from '../support/fakes.ts';
import { transcriptTests, type Scene } from '../support/transcript.ts';

const test = transcriptTests(import.meta.url);

const coded = (code: string) => new OperatingError(code, 'it broke');
const sharedImage = { digest: 'digest', id: 'shared' };

/** The node has the image `here`. */
function openPuller(s: Scene, options: Sketch<ImagePullerOptions> = {}) {
  const login = (password: string) => ({ 'registry.test': { username: 'me', password } });
  const client = fakeClient(s, {
    'Secret/shop/new': {
      metadata: {},
      data: { '.dockerconfigjson': btoa(JSON.stringify({ auths: login('first-password') })) },
    },
    'Secret/shop/old': { metadata: {}, data: { '.dockercfg': btoa(JSON.stringify(login('second-password'))) } },
  });
  const imageStatus = s.stub(
    'imageStatus',
    ({ image: { image }, verbose }: { image: { image: string }; verbose?: boolean | undefined }) =>
      /here|pulled/.test(image) ? { image: { id: image, size: 5, verbose } } : {},
  );
  const puller = createImagePuller(
    fake({
      ...s.context,
      client,
      targets: { forPulls: () => undefined },
      images: { imageStatus, pullImage: s.spy('pullImage', () => ({ image_ref: 'pulled' })) },
      ...options,
    }),
  );
  return (sketch: PodSketch = {}, isOptional?: boolean) =>
    puller.ensure(
      fake({
        ...containerWith({ ...sketch, main: { image: 'registry.test/app', ...sketch.main } }),
        signal: s.signal,
        isOptional,
      }),
    );
}

test('an image is pulled according to its policy, unless the cluster shares it', async (s) => {
  const sharing = (id: string) => ({
    sharedImages: { find: () => ({ ...sharedImage, id }), servers: () => 'servers' },
  });
  await s.table(
    ([image, imagePullPolicy, options]: [string, string, Sketch<ImagePullerOptions>?]) =>
      openPuller(s, options)({ main: { image, imagePullPolicy } }),
    {
      present: ['here', 'Never'],
      absent: ['app', 'Never'],
      always: ['registry.test/here', 'Always', { targets: { forPulls: () => 'check' } }],
      'no images': ['app', 'Never', { images: undefined }],
      shared: ['here', 'Always', sharing('here')],
      outdated: ['here', 'Never', sharing('newer')],
    },
  );
  await s.table(
    (code: string) => {
      s.failNext('imageStatus', coded(code));
      return openPuller(s)();
    },
    ['IMAGE_NAME_INVALID', 'IMAGE_PULL_FAILED', 'OTHER'],
  );
  await s.clock.advance(1000);
  s.holdNext('pullImage', 1500);
  await s.show('slow', () => openPuller(s)({ docker: { healthcheck: {} } }), 1500);
});

test('the back-off of a failed pull doubles, and ends with a success', async (s) => {
  const ensure = openPuller(s);
  for (const elapsedMs of [1000, 4999, 1, 5000, 19_999]) {
    await s.clock.advance(elapsedMs);
    s.failNext('pullImage');
    await s.show('ensure', ensure);
  }
  await s.show('optional, in another namespace', () => ensure({ metadata: { namespace: 'other' } }, true));
  await s.clock.advance(1);
  await s.show('ensure', ensure);
});

test('the next pull secret is tried only if the registry has refused the pull', (s) =>
  s.table(
    (code: string) => {
      s.failNext('pullImage', new OperatingError(code, 'refused first-password'));
      return openPuller(s)({ imagePullSecrets: ['new', 'none', 'old', 'gone'].map((name) => ({ name })) });
    },
    ['IMAGE_PULL_FAILED', 'IMAGE_NAME_INVALID'],
  ));

test('only a static pod pulls before the list of shared images has been read once', async (s) => {
  const images = createSharedImages(
    fakeClient(s),
    fake(() => undefined),
  );
  const find = ([sketch, isDown]: [PodSketch, boolean]) => {
    if (isDown) s.failNext('get ConfigMap');
    return images.find('app', podWith(sketch), s.signal);
  };
  await s.table(find, { down: [{}, true], static: [staticPod, true], up: [{}, false], 'down again': [{}, true] });
});

test("a pod that may run the host's programs keeps that right, and a tenant never gets it", async (s) => {
  const objects: Record<string, object | undefined> = { 'Namespace/shop': tenantNamespace };
  const inner = fake<ImagePuller>({
    ensure: ({ container, isOptional }) =>
      container.image === 'here' ? { isOptional } : { retry: { message: 'not found' } },
  });
  const puller = withHostPrograms(inner, {
    ...s.context,
    client: fakeClient(s, objects),
    imageFallback: true,
    runtime: { hasProgram: (name) => name !== 'absent' },
  });
  const ensure = (main: Sketch<Container>) => puller.ensure(fake({ ...containerWith({ main }), signal: s.signal }));
  s.failNext('get Namespace');
  await s.table(ensure, { 'API server down': { image: 'none' }, tenant: { command: ['sh'] } });
  objects['Namespace/shop'] = undefined;
  await s.table(ensure, [{ command: ['sh'] }, { command: ['absent'] }, {}, { image: 'here', command: ['sh'] }]);
  objects['Namespace/shop'] = tenantNamespace;
  await s.show('labeled later', () => ensure({ image: 'none' }));
});

test('the wait for NetworkPolicies ends after 30 s, or when the pod is deleted', async (s) => {
  // This clock moves on with every reading, so that a busy loop ends too.
  let nowMs = 0;
  const hasty = { ...s.clock, monotonicMs: () => (nowMs += 1000) };
  await s.show('deleted', () =>
    createPolicyGate(s.path('loaded'), hasty)(podWith(), AbortSignal.abort(new Error('deleted'))),
  );
  await s.show('never loaded', () => createPolicyGate(s.path('loaded'), s.clock)(podWith(), s.signal), 31_000);
});

test('a sandbox starts with the handler of its RuntimeClass, and only with allowed sysctls', (s) => {
  const start = sandboxStarter(
    fake({
      ...s.context,
      ...s.spies('awaitPolicies'),
      allowedUnsafeSysctls: [],
      configs: { forSandbox: () => 'config' },
      client: fakeClient(s, { 'RuntimeClass/safe': { handler: 'runsc' } }),
      runtime: {
        runPodSandbox: s.spy('runPodSandbox', () => ({ pod_sandbox_id: 'box' })),
        podSandboxStatus: ({ pod_sandbox_id: id }) => ({
          status: { id, metadata: {}, state: 'SANDBOX_READY', network: { ip: '10.0.0.5', additional_ips: [] } },
        }),
      },
    }),
  );
  return s.table(
    (sketch: PodSketch) => start(podWith(sketch), 0, s.signal),
    [{}, { runtimeClassName: 'safe' }, { securityContext: { sysctls: [{ name: 'net.core.somaxconn' }] } }],
  );
});

test('each step of a container start has its Event, and each failure its waiting reason', async (s) => {
  const ensure = ({ container }: ImageRequest) =>
    container.image === 'absent'
      ? { retry: container.imagePullPolicy }
      : { image: { volumes: ['/', '/data', '/cache'] } };
  const starter = containerStarter(
    fake({
      ...s.context,
      puller: { ensure },
      volumePuller: { ensure },
      logs: s.spies('link'),
      stops: {
        stop: ({ message, graceSeconds, containerId }) => s.note('  stop', { containerId, message, graceSeconds }),
      },
      configs: { forSandbox: () => 'sandbox', forContainer: () => 'config' },
      runtime: {
        createContainer: s.spy('create', async () => ({ container_id: 'c' })),
        startContainer: s.spy('start'),
      },
      runHook: (hook, { timeoutMs }) => ({ success: !hook.exec, message: `no answer in ${timeoutMs} ms` }),
      onHookFailure: () => undefined,
      portClashes: (_, { ports }) => (ports ? ['the port is taken'] : []),
    }),
  );
  const start = (sketch: PodSketch) =>
    starter(fake({ ...containerWith(sketch), sandbox, attempt: 1, signal: s.signal }));
  const volumes = [{ name: 'tools', image: { reference: 'absent' } }];
  const volumeMounts = [{ name: 'data', mountPath: 'data/' }];
  await s.table(start, {
    'good hook': { volumes, main: { volumeMounts, ports: [], lifecycle: { postStart: {} } } },
    'bad hook': { main: { lifecycle: { postStart: { exec: {} } } } },
    'no image': { main: { image: 'absent', imagePullPolicy: 'Never' } },
    'no volume image': { volumes, main: { volumeMounts: [...volumeMounts, { name: 'tools' }] } },
    'unmounted VOLUME': { docker: { imageVolumes: [] }, main: { volumeMounts } },
  });
  await s.table(
    ([call = '', code = '']: string[]) => {
      s.failNext(call, coded(code));
      return start({});
    },
    [
      ...['CONTAINER_CONFIG', 'INVALID_CONTAINER', 'REPLICA_IN_USE', 'NETWORK_OWNER_ABSENT', 'OTHER'].map((code) => [
        'create',
        code,
      ]),
      ['start', 'CONTAINER_START_FAILED'],
      ['start', 'OTHER'],
    ],
  );
});

test('a preStop hook and SIGTERM share a grace period, which can only get shorter', async (s) => {
  const stops = createContainerStops(
    fake({ ...s.context, runtime: s.spies('stopContainer'), runHook: hookRunner(fake(s.context)) }),
    s.signal,
  );
  const stop = (graceSeconds: number, preStop?: object) =>
    stops.stop({
      ...containerWith({ main: { lifecycle: { preStop } } }),
      containerId: 'c',
      podAddress: '',
      graceSeconds,
      message: `within ${graceSeconds} s`,
    });
  const sleeps = (seconds: number) => ({ sleep: { seconds } });
  await s.table((args: Parameters<typeof stop>) => stop(...args), {
    'no hook': [10],
    'broken hook': [10, {}],
    'no time': [0, {}],
  });
  await s.show('short hook', () => stop(10, sleeps(3)), 10_000);
  await s.show('long hook', () => stop(10, sleeps(60)), 10_000);
  await s.show('second request', () => Promise.all([stop(10, sleeps(60)), stop(1)]), 10_000);
  s.holdNext('stopContainer', 1000);
  const stopped = stop(10);
  s.failNext('stopContainer');
  for (const seconds of [20, 10, 5]) await s.step(`shorten to ${seconds}`, () => stops.shorten(seconds));
  s.note('is stopping', stops.isStopping('c'));
  await s.show('is stopping', () => stopped.then(() => stops.isStopping('c')), 1000);
  await s.show('the kubelet exits', () => Promise.all([stop(10, sleeps(3)), s.group.close()]));
});

test('a container that uses 50 bytes is resized in place, restarted, or left alone with a reason', async (s) => {
  const memory = (bytes: number) => ({ limits: { memory: String(bytes) } });
  const resizePolicy = [
    { resourceName: 'cpu', restartPolicy: 'RestartContainer' },
    { resourceName: 'memory', restartPolicy: 'NotRequired' },
  ];
  const status = {
    containerStatuses: [{ containerID: 'cri://main-0', state: { running: {} }, resources: memory(200) }],
  };
  type Case = PodSketch & {
    from?: ResourceRequirements;
    to: ResourceRequirements;
    rejection?: object;
    view?: Partial<ContainerView>;
  };
  const resize = async ({ from = memory(100), to, rejection, view, ...sketch }: Case) => {
    const pod = podWith({ ...sketch, main: { resources: to, resizePolicy } });
    const stats = {
      listContainerStats: s.spy('stats', () => ({ stats: [{ memory: { working_set_bytes: { value: 50 } } }] })),
    };
    const resizer = createResizer(
      pod,
      fake({ stats, runtime: { updateContainerResources: s.spy('update') }, rejectionOf: () => rejection }),
    );
    const container = running('main', { createdFrom: { image: '', resources: from }, ...view });
    return {
      restarts: (await resizer.run(pod, viewOf(container))).length,
      condition: resizer.condition,
      ...resizer.resourcesOf(container),
    };
  };
  s.failNext('update');
  await s.table(resize, {
    'the runtime fails': { to: memory(200) },
    larger: { to: memory(200) },
    unchanged: { to: memory(100), rejection: {} },
    'to its usage': { to: memory(50) },
    'below its usage': { to: memory(49) },
    'a first limit below its usage': { from: {}, to: memory(49) },
    'only a request': { to: { ...memory(100), requests: { memory: '1' } } },
    CPU: { to: { requests: { cpu: '1' } } },
    deferred: { to: memory(200), rejection: { reason: 'Deferred' } },
    stopped: { to: memory(200), view: { state: 'CONTAINER_EXITED' } },
    foreign: { to: memory(200), view: { createdFrom: undefined } },
    'resized earlier': { to: memory(200), status },
    static: { ...staticPod, to: memory(100), status },
  });
});
