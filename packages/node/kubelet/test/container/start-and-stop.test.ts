/** Tests the calls, Events and waiting reasons with which the kubelet pulls, starts, resizes and stops a container. */
import type { Container, ResourceRequirements } from '@flotilla/api';
import { OperatingError } from '@flotilla/base';
import t from 'tap';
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
import { call, callAt, checkCases, checkFields, fails, normalEvent, warningEvent } from '../support/expectations.ts';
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
import { Fixture } from '../support/fixture.ts';

const coded = (code: string) => new OperatingError(code, 'it broke');
const sharedImage = { digest: 'digest', id: 'shared' };

/** The node has the image `here`. */
function openPuller(f: Fixture, options: Sketch<ImagePullerOptions> = {}) {
  const login = (password: string) => ({ 'registry.test': { username: 'me', password } });
  const client = fakeClient(f, {
    'Secret/shop/new': {
      metadata: {},
      data: { '.dockerconfigjson': btoa(JSON.stringify({ auths: login('first-password') })) },
    },
    'Secret/shop/old': { metadata: {}, data: { '.dockercfg': btoa(JSON.stringify(login('second-password'))) } },
  });
  const imageStatus = f.stub(
    'imageStatus',
    ({ image: { image }, verbose }: { image: { image: string }; verbose?: boolean | undefined }) =>
      /here|pulled/.test(image) ? { image: { id: image, size: 5, verbose } } : {},
  );
  const puller = createImagePuller(
    fake({
      ...f.context,
      client,
      targets: { forPulls: () => undefined },
      images: { imageStatus, pullImage: f.spy('pullImage', () => ({ image_ref: 'pulled' })) },
      ...options,
    }),
  );
  return (sketch: PodSketch = {}, isOptional?: boolean) =>
    puller.ensure(
      fake({
        ...containerWith({ ...sketch, main: { image: 'registry.test/app', ...sketch.main } }),
        signal: f.signal,
        isOptional,
      }),
    );
}

const waits = (reason: string, message: string | RegExp = /./) => ({ retry: { reason, message } });

t.test('an image is pulled according to its policy, unless the cluster shares it', (t) => {
  const f = new Fixture(t);
  const sharing = (id: string) => ({
    sharedImages: { find: () => ({ ...sharedImage, id }), servers: () => 'servers' },
  });
  const ensure = async ([image, imagePullPolicy, options]: [string, string, Sketch<ImagePullerOptions>?]) => ({
    ...(await openPuller(f, options)({ main: { image, imagePullPolicy } })),
    pulls: f.takeCalls().map(({ args }) => args[0]),
    events: f.takeEvents(),
  });
  const present = {
    imageRef: 'here',
    pulls: [],
    events: [normalEvent('Pulled', 'Container image "here" already present on machine')],
  };
  const absent = 'Container image "app" is not present with pull policy of Never';
  const neverPulled = [warningEvent('ErrImageNeverPull', absent), warningEvent('Failed', 'Error: ErrImageNeverPull')];
  return checkCases(t, ensure, [
    [['here', 'Never'], present],
    [['app', 'Never'], { ...waits('ErrImageNeverPull', absent), pulls: [], events: neverPulled }],
    [['app', 'Never', { images: undefined }], waits('ErrImageNeverPull', /the process runtime has no images/)],
    [['here', 'Always'], { imageRef: 'pulled', pulls: [{ image: { image: 'here' } }] }],
    [['here', 'Always', { targets: { forPulls: () => 'check' } }], { pulls: [{ check: 'check' }] }],
    [['here', 'Always', sharing('here')], present],
    [
      ['here', 'Never', sharing('newer')],
      { imageRef: 'pulled', pulls: [{ shared: { digest: 'digest', servers: 'servers' } }] },
    ],
  ]);
});

t.test('a container waits with the reason why its image cannot be inspected', (t) => {
  const f = new Fixture(t);
  const ensure = async (code: string) => {
    f.failNext('imageStatus', coded(code));
    return { ...(await openPuller(f)()), event: f.takeEvents()[0] };
  };
  return checkCases(t, ensure, [
    ['IMAGE_NAME_INVALID', { ...waits('InvalidImageName', 'it broke'), event: warningEvent('InspectFailed') }],
    ['IMAGE_PULL_FAILED', { ...waits('ImageInspectError', 'it broke'), event: warningEvent('InspectFailed') }],
    ['OTHER', fails('OTHER', 'it broke')],
  ]);
});

t.test(
  "a pull's Events show its duration, and the image's details are read only for a pod that needs them",
  async (t) => {
    const f = new Fixture(t);
    await f.clock.advance(1000);
    f.holdNext('pullImage', 1500);
    const [result] = await Promise.all([openPuller(f)({ docker: { healthcheck: {} } }), f.clock.advance(1500)]);
    checkFields(t, f.takeEvents(), [
      normalEvent('Pulling', 'Pulling image "registry.test/app"'),
      normalEvent('Pulled', /^Successfully pulled image "registry.test\/app" in 1\.50*s .* Image size: 5 bytes/),
    ]);
    checkFields(t, [result, await openPuller(f)()], [{ image: { verbose: true } }, { image: { verbose: false } }]);
  },
);

t.test('the back-off of a failed pull starts at 10 s, doubles, and applies to one namespace', async (t) => {
  const f = new Fixture(t);
  const ensure = openPuller(f);
  const failAt = async (atMs: number) => {
    await f.clock.advance(atMs - f.clock.monotonicMs());
    f.failNext('pullImage');
    return { ...(await ensure()), pulls: f.takeCalls().length, events: f.takeEvents() };
  };
  const failed = [
    normalEvent('Pulling'),
    warningEvent('Failed', /^Failed to pull image .*: it broke/),
    warningEvent('Failed', 'Error: ErrImagePull'),
  ];
  const backOff = [
    normalEvent('BackOff', /^Back-off pulling image/),
    warningEvent('Failed', 'Error: ImagePullBackOff'),
  ];
  await checkCases(t, failAt, [
    [0, { ...waits('ErrImagePull', 'it broke'), pulls: 1, events: failed }],
    [4999, { ...waits('ErrImagePull'), pulls: 0, events: [] }],
    [5000, { ...waits('ImagePullBackOff', /ErrImagePull: it broke$/), pulls: 0, events: backOff }],
    [9999, { pulls: 0 }],
    [10_000, { ...waits('ErrImagePull'), pulls: 1 }],
    [29_999, { ...waits('ImagePullBackOff'), pulls: 0 }],
  ]);
  checkFields(t, await ensure({ metadata: { namespace: 'other' } }, true), waits('ErrImagePull'));
  checkFields(t, f.takeEvents(), [normalEvent('Pulling')], 'the failure of an optional pull has no Event');
  await f.clock.advance(1);
  checkFields(t, await ensure(), { imageRef: 'pulled' });
});

t.test('the next pull secret is tried only if the registry has refused the pull', (t) => {
  const f = new Fixture(t);
  const pull = async (code: string) => {
    f.failNext('pullImage', new OperatingError(code, 'refused first-password'));
    const result = await openPuller(f)({ imagePullSecrets: ['new', 'none', 'old', 'gone'].map((name) => ({ name })) });
    return { ...result, pulls: f.takeCalls(), warning: f.takeEvents().find(({ type }) => type === 'Warning') };
  };
  const pulls = ['first-password', 'second-password'].map((password) => call('pullImage', { auth: { password } }));
  const warning = warningEvent('FailedToRetrieveImagePullSecret', /\(none, gone\)/);
  return checkCases(t, pull, [
    ['IMAGE_PULL_FAILED', { imageRef: 'pulled', pulls, warning }],
    ['IMAGE_NAME_INVALID', { ...waits('InvalidImageName', 'refused ***'), pulls: [pulls[0]] }],
  ]);
});

t.test('only a static pod pulls before the list of shared images has been read once', (t) => {
  const f = new Fixture(t);
  const images = createSharedImages(
    fakeClient(f),
    fake(() => undefined),
  );
  const find = ({ isApiDown, ...sketch }: PodSketch & { isApiDown: boolean }) => {
    if (isApiDown) f.failNext('get ConfigMap');
    return images.find('app', podWith(sketch), f.signal);
  };
  return checkCases(t, find, [
    [{ isApiDown: true }, fails('IMAGE_PULL_FAILED', /failed to list the shared images/)],
    [{ isApiDown: true, ...staticPod }, undefined],
    [{ isApiDown: false }, undefined],
    [{ isApiDown: true }, undefined],
  ]);
});

t.test("a pod that may run the host's programs keeps that right, and a tenant never gets it", async (t) => {
  const f = new Fixture(t);
  const objects: Record<string, object | undefined> = { 'Namespace/shop': tenantNamespace };
  const inner = fake<ImagePuller>({
    ensure: ({ container, isOptional }) =>
      container.image === 'here' ? { isOptional } : { retry: { message: 'not found' } },
  });
  const puller = withHostPrograms(inner, {
    ...f.context,
    client: fakeClient(f, objects),
    imageFallback: true,
    runtime: { hasProgram: (name) => name !== 'absent' },
  });
  const ensure = (main: Sketch<Container>) => puller.ensure(fake({ ...containerWith({ main }), signal: f.signal }));
  f.failNext('get Namespace');
  checkFields(t, await ensure({ image: 'none' }), waits('HostProgramsRefused', /level of its namespace is unknown/));
  checkFields(t, await ensure({ command: ['sh'] }), waits('HostProgramsRefused', /level "baseline"/));
  checkFields(t, f.takeEvents(), [warningEvent('HostProgramsRefused'), warningEvent('HostProgramsRefused')]);
  objects['Namespace/shop'] = undefined;
  await checkCases(t, ensure, [
    [{ command: ['sh'] }, { imageRef: 'none' }],
    [{ command: ['absent'] }, { retry: { message: 'not found' } }],
    [{}, { retry: { message: 'not found' } }],
    [{ image: 'here', command: ['sh'] }, { isOptional: true }],
  ]);
  checkFields(t, f.takeEvents(), [warningEvent('MachineProgramUsed', /running the host's "sh" instead/)]);
  objects['Namespace/shop'] = tenantNamespace;
  checkFields(t, await ensure({ image: 'none' }), { imageRef: 'none' });
});

t.test('the wait for NetworkPolicies ends after 30 s, or when the pod is deleted', async (t) => {
  const f = new Fixture(t);
  // This clock moves on with every reading, so that a busy loop ends too.
  let nowMs = 0;
  const hasty = { ...f.clock, monotonicMs: () => (nowMs += 1000) };
  await t.rejects(
    createPolicyGate(f.path('loaded'), hasty)(podWith(), AbortSignal.abort(new Error('deleted'))),
    /deleted/,
  );
  const waiting = createPolicyGate(f.path('loaded'), f.clock)(podWith(), f.signal);
  t.equal(Math.floor((await f.durationOf(waiting, 31_000)) / 1000), 30);
  await t.rejects(waiting, { code: 'POLICIES_NOT_LOADED' });
});

t.test("no sandbox gets its network from a CNI configuration that has displaced the kubelet's own", async (t) => {
  const f = new Fixture(t);
  const runtime = {
    runPodSandbox: () => ({ pod_sandbox_id: 'box' }),
    podSandboxStatus: () => ({ status: { id: 'box', metadata: {}, network: { additional_ips: [] } } }),
  };
  const start = sandboxStarter(
    fake({
      ...f.context,
      ...f.spies('awaitPolicies'),
      allowedUnsafeSysctls: [],
      listPods: () => [],
      guardedCniDirectory: f.path('cni'),
      configs: { forSandbox: () => 'config' },
      runtime,
    }),
  );
  for (const name of ['10-flotilla.conflist', '87-podman.conflist']) f.write(`cni/${name}`);
  t.match(await start(podWith(), 0, f.signal), { id: 'box' });
  f.write('cni/10-calico.conflist');
  t.match(await start(podWith({ hostNetwork: true }), 0, f.signal), { id: 'box' });
  t.match(await start(podWith(), 0, f.signal), {
    retry: { reason: 'ForeignCniPlugins', message: /10-calico.conflist .* --cni-plugins/ },
  });
});

t.test("a sandbox is replaced while its address is one that another pod's status still shows", async (t) => {
  const f = new Fixture(t);
  const showing = (name: string, ip: string, phase = 'Running') =>
    podWith({ name, status: { phase, podIPs: [{ ip }] } });
  const pods = [showing('a', '::1'), showing('b', '::2'), showing('done', '::3', 'Failed'), showing('web', '::4')];
  const removed: string[] = [];
  const startAmong = (...addresses: string[]) => {
    const runtime = {
      runPodSandbox: () => ({ pod_sandbox_id: addresses.shift() }),
      podSandboxStatus: ({ pod_sandbox_id: ip }: { pod_sandbox_id: string }) => ({
        status: { id: ip, metadata: {}, network: { ip, additional_ips: [] } },
      }),
      stopPodSandbox: () => undefined,
      removePodSandbox: ({ pod_sandbox_id: id }: { pod_sandbox_id: string }) => removed.push(id),
    };
    const parts = { runtime, allowedUnsafeSysctls: [], listPods: () => pods, configs: { forSandbox: () => 'config' } };
    return sandboxStarter(fake({ ...f.context, ...f.spies('awaitPolicies'), ...parts }))(podWith(), 0, f.signal);
  };
  t.match(await startAmong('::1', '::2', '::3'), { address: '::3' }, 'a finished pod has released its address');
  t.same(removed, ['::1', '::2']);
  t.match(await startAmong('::4'), { address: '::4' }, 'a pod may have its own address again');
  t.match(await startAmong('::1', '::2', '::1'), { address: '::1' }, 'a node without other addresses starts the pod');
});

t.test("a sandbox starts after its NetworkPolicies, with its RuntimeClass's handler and only allowed sysctls", (t) => {
  const f = new Fixture(t);
  const start = sandboxStarter(
    fake({
      ...f.context,
      ...f.spies('awaitPolicies'),
      allowedUnsafeSysctls: [],
      listPods: () => [],
      configs: { forSandbox: () => 'config' },
      client: fakeClient(f, { 'RuntimeClass/safe': { handler: 'runsc' } }),
      runtime: {
        runPodSandbox: f.spy('runPodSandbox', () => ({ pod_sandbox_id: 'box' })),
        podSandboxStatus: ({ pod_sandbox_id: id }) => ({
          status: { id, metadata: {}, state: 'SANDBOX_READY', network: { ip: '10.0.0.5', additional_ips: [] } },
        }),
      },
    }),
  );
  const run = async (sketch: PodSketch) => ({
    sandbox: await start(podWith(sketch), 0, f.signal),
    calls: f.takeCalls(),
    events: f.takeEvents(),
  });
  const callsWith = (handler: string) => [
    call('awaitPolicies'),
    call('runPodSandbox', { config: 'config', runtime_handler: handler }),
  ];
  return checkCases(t, run, [
    [{}, { sandbox: { id: 'box', ready: true, address: '10.0.0.5' }, calls: callsWith('') }],
    [{ runtimeClassName: 'safe' }, { calls: callsWith('runsc') }],
    [
      { securityContext: { sysctls: [{ name: 'net.core.somaxconn' }] } },
      { sandbox: undefined, calls: [], events: [warningEvent('FailedCreatePodSandBox', /forbidden sysctl/)] },
    ],
  ]);
});

/** Returns a function that starts a container. An `exec` hook fails, and so does the pull of the image `absent`. */
function openStarter(f: Fixture) {
  const ensure = ({ container: { image, imagePullPolicy } }: ImageRequest) =>
    image === 'absent' ? waits('ErrImagePull', `${imagePullPolicy}`) : { image: { volumes: ['/', '/data', '/cache'] } };
  const starter = containerStarter(
    fake({
      ...f.context,
      puller: { ensure },
      volumePuller: { ensure },
      logs: f.spies('link'),
      stops: f.spies('stop'),
      configs: { forSandbox: () => 'sandbox', forContainer: () => 'config' },
      runtime: {
        createContainer: f.spy('create', async () => ({ container_id: 'c' })),
        startContainer: f.spy('start'),
      },
      runHook: f.spy('hook', (hook) => ({ success: !hook.exec, message: 'no answer' })),
      onHookFailure: () => undefined,
      portClashes: (_, { ports }) => (ports ? ['the port is taken'] : []),
    }),
  );
  return async (sketch: PodSketch) => ({
    result: await starter(fake({ ...containerWith(sketch), sandbox, attempt: 1, signal: f.signal })),
    calls: f.takeCalls(),
    events: f.takeEvents(),
  });
}

const created = normalEvent('Created', 'Created container: main');

t.test('a container is created and started once it has its images, and is stopped if its postStart hook fails', (t) => {
  const started = normalEvent('Started', 'Started container main');
  const volumes = [{ name: 'tools', image: { reference: 'absent' } }];
  const calls = [
    call('create', { pod_sandbox_id: 'box', config: 'config', sandbox_config: 'sandbox' }),
    call('start', { container_id: 'c' }),
    call('link', { uid: 'web-uid' }, { id: 'c', name: 'main', attempt: 1 }),
  ];
  return checkCases(t, openStarter(new Fixture(t)), [
    [{ volumes }, { result: 'started', calls, events: [created, started] }],
    [{ main: { ports: [] } }, { events: [created, warningEvent('PortHeldByService', 'the port is taken'), started] }],
    [{ main: { lifecycle: { postStart: {} } } }, { calls: [...calls, call('hook', {}, { timeoutMs: Infinity })] }],
    [
      { main: { lifecycle: { postStart: { exec: {} } } } },
      {
        result: 'started',
        calls: [...calls, call('hook'), call('stop', { containerId: 'c', graceSeconds: 30 })],
        events: [created, started, warningEvent('FailedPostStartHook', /no answer/)],
      },
    ],
    [{ main: { image: 'absent' } }, { result: waits('ErrImagePull'), calls: [] }],
    [
      { volumes, main: { volumeMounts: [{ name: 'tools' }] } },
      { result: waits('ErrImagePull', 'IfNotPresent'), calls: [] },
    ],
    [
      { docker: { imageVolumes: [] }, main: { volumeMounts: [{ name: 'data', mountPath: 'data/' }] } },
      { result: waits('ImageVolumesMissing', /directories: \/cache$/), calls: [] },
    ],
  ]);
});

t.test('a container that cannot be created waits, and one that cannot start is left to its restart policy', (t) => {
  const f = new Fixture(t);
  const failed = warningEvent('Failed', 'Error: it broke');
  const waiting = (reason: string) => ({ result: waits(reason, 'it broke'), events: [failed] });
  const start = ([step, code]: [string, string]) => {
    f.failNext(step, coded(code));
    return openStarter(f)({});
  };
  return checkCases(t, start, [
    [['create', 'CONTAINER_CONFIG'], waiting('CreateContainerConfigError')],
    [['create', 'INVALID_CONTAINER'], waiting('CreateContainerError')],
    [['create', 'REPLICA_IN_USE'], waiting('ContainerCreating')],
    [['create', 'NETWORK_OWNER_ABSENT'], waiting('ContainerCreating')],
    [['create', 'OTHER'], fails('OTHER', 'it broke')],
    [['start', 'CONTAINER_START_FAILED'], { result: 'started', events: [created, failed] }],
    [['start', 'OTHER'], fails('OTHER', 'it broke')],
  ]);
});

function openStops(f: Fixture) {
  const options = { ...f.context, runtime: f.spies('stopContainer'), runHook: hookRunner(fake(f.context)) };
  const stops = createContainerStops(fake(options), f.signal);
  const stop = (graceSeconds: number, preStop?: object) =>
    stops.stop({
      ...containerWith({ main: { lifecycle: { preStop } } }),
      containerId: 'c',
      podAddress: '',
      graceSeconds,
      message: 'bye',
    });
  return { stops, stop };
}

const sleeps = (seconds: number) => ({ sleep: { seconds } });
const stopAt = (atMs: number, timeout: number) => callAt(atMs, 'stopContainer', { container_id: 'c', timeout });
const killing = normalEvent('Killing', 'bye');

t.test('a preStop hook and SIGTERM share the grace period, of which SIGTERM gets at least 2 s', (t) => {
  const run = async ([graceSeconds, preStop]: [number, object?]) => {
    const f = new Fixture(t);
    await Promise.all([openStops(f).stop(graceSeconds, preStop), f.clock.advance(10_000)]);
    return { calls: f.takeCalls(), events: f.takeEvents() };
  };
  return checkCases(t, run, [
    [[10], { calls: [stopAt(0, 10)], events: [killing] }],
    [[10, sleeps(3)], { calls: [stopAt(3000, 7)], events: [killing] }],
    [[10, sleeps(60)], { calls: [stopAt(10_000, 2)] }],
    [[10, {}], { calls: [stopAt(0, 10)], events: [killing, warningEvent('FailedPreStopHook')] }, 'a failed hook'],
    [[0, {}], { calls: [stopAt(0, 0)], events: [killing] }, 'without a grace period, the hook does not run'],
  ]);
});

t.test('two requests to stop a container are merged, and the earlier deadline applies', async (t) => {
  const f = new Fixture(t);
  const { stop } = openStops(f);
  await Promise.all([stop(10, sleeps(60)), stop(1), f.clock.advance(10_000)]);
  checkFields(t, [f.takeCalls(), f.takeEvents()], [[stopAt(0, 1)], [killing]]);
});

t.test('the grace period of a stopping container can only get shorter', async (t) => {
  const f = new Fixture(t);
  const { stops, stop } = openStops(f);
  f.holdNext('stopContainer', 1000);
  const stopped = stop(10);
  await f.clock.advance(0);
  f.failNext('stopContainer');
  for (const seconds of [20, 10, 5]) stops.shorten(seconds);
  await f.clock.advance(0);
  checkFields(t, f.takeCalls(), [stopAt(0, 10), stopAt(0, 5)]);
  t.equal(stops.isStopping('c'), true, 'a failure to shorten does not end the stop');
  await Promise.all([stopped, f.clock.advance(1000)]);
  t.equal(stops.isStopping('c'), false);
});

t.test('a kubelet that exits during a preStop hook leaves the container running', async (t) => {
  const f = new Fixture(t);
  await Promise.all([openStops(f).stop(10, sleeps(3)), f.group.close()]);
  t.strictSame(f.takeCalls(), []);
});

t.test('a container that uses 50 bytes is resized in place, restarted, or left alone with a reason', (t) => {
  const f = new Fixture(t);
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
    const stats = { listContainerStats: () => ({ stats: [{ memory: { working_set_bytes: { value: 50 } } }] }) };
    const resizer = createResizer(
      pod,
      fake({ stats, runtime: { updateContainerResources: f.spy('update') }, rejectionOf: () => rejection }),
    );
    const container = running('main', { createdFrom: { image: '', resources: from }, ...view });
    const restarts = (await resizer.run(pod, viewOf(container))).length;
    return {
      restarts,
      updates: f.takeCalls(),
      condition: resizer.conditionOf(pod, viewOf(container)),
      resources: resizer.resourcesOf(container),
    };
  };
  const resized = (bytes: number) => ({
    restarts: 0,
    updates: [call('update', { container_id: 'main-0', linux: { memory_limit_in_bytes: bytes } })],
    condition: undefined,
    resources: memory(bytes),
  });
  const untouched = { restarts: 0, updates: [], condition: undefined, resources: memory(100) };
  const error = (message: RegExp) => ({ type: 'PodResizeInProgress', reason: 'Error', message });
  f.failNext('update');
  return checkCases(t, resize, [
    [{ to: memory(200) }, { condition: error(/it broke/), resources: memory(100) }, 'the runtime fails'],
    [{ to: memory(200) }, resized(200)],
    [{ to: memory(50) }, resized(50)],
    [{ to: memory(49) }, { ...untouched, condition: error(/memory limit \(49\) below current usage \(50\)/) }],
    [
      { from: {}, to: memory(49) },
      { updates: [], condition: error(/below current usage \(50\)/) },
    ],
    [
      { to: { ...memory(100), requests: { memory: '1' } } },
      { ...resized(100), resources: { requests: { memory: '1' } } },
    ],
    [{ to: { requests: { cpu: '1' } } }, { ...untouched, restarts: 1, condition: { type: 'PodResizeInProgress' } }],
    [{ to: memory(100), rejection: {} }, untouched],
    [
      { to: memory(200), rejection: { reason: 'Deferred' } },
      { ...untouched, condition: { type: 'PodResizePending', reason: 'Deferred' } },
    ],
    [{ to: memory(200), view: { state: 'CONTAINER_EXITED' } }, untouched],
    [
      { to: memory(200), view: { createdFrom: undefined } },
      { restarts: 0, updates: [] },
    ],
    [{ to: memory(200), status }, { ...untouched, resources: memory(200) }, 'an earlier kubelet has resized it'],
    [{ ...staticPod, to: memory(100), status }, untouched, "a static pod's status is not trusted"],
  ]);
});
