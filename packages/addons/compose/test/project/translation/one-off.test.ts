/**
 * These tests check the one-off container of `compose run`: how the command's flags change the service, and which
 * objects are planned for the container.
 */
import t from 'tap';
import { dockerOptionsOf, dockerServiceOptionsOf, encodeDockerOptions } from '@flotilla/api';
import {
  type ServiceOverrides,
  buildFilesPod,
  findNewerImageId,
  overrideService,
  findProtectedClaims,
  toOneOff,
  translate,
} from '@flotilla/compose/project';
import type { StackService, Task } from '@flotilla/compose';
import { findRemovalMs } from '../../../dist/plan/exited.js';
import { planStackService } from '../../../dist/plan/plan.js';
import { buildPodTemplate } from '../../../dist/plan/pod-template.js';
import {
  container,
  nowMs,
  observed,
  pod,
  podStatus,
  retention,
  secondsAgo,
  spec,
  stackService,
  storedWorkloads,
  subject,
} from '../../support/objects.ts';
import { clusters, describeRefusal, load } from '../../support/projects.ts';

const { project } = load(
  `services:
  web:
    image: i
    command: serve
    restart: always
    hostname: site
    deploy: {replicas: 3}
    environment: {A: file, B: file}
    ports: ["8000:80"]
    volumes: ["data:/data"]
    cap_drop: [NET_RAW]
    post_start: [{command: [hook]}]
volumes: {data: }`,
  { env: { SHELL_ONLY: 'shell' }, tree: { vars: 'A=vars\nC=vars', 'sub/x': '' } },
);
const shell = { directory: `${project.directory}/sub`, home: '/', warn: () => undefined };
const attached = { name: 'job', tty: false, isDetached: false, isRemoved: false, usesAliases: false };

function oneOff(flags: Partial<ServiceOverrides>, options: Partial<typeof attached> = {}): StackService {
  const changed = overrideService(project, 'web', { command: [], ...flags }, shell);
  return toOneOff(translate(changed, clusters.local).services.get('web') as StackService, { ...attached, ...options });
}

void t.test("the flags of compose run override the service's settings as in Docker Compose", async (t) => {
  const program = (flags: Partial<ServiceOverrides>) => [
    oneOff(flags).spec.task.entrypoint,
    oneOff(flags).spec.task.command,
  ];
  t.strictSame(program({}), [undefined, ['serve']]);
  t.strictSame(program({ command: ['ls', '-l'] }), [undefined, ['ls', '-l']]);
  t.strictSame(program({ entrypoint: "sh -c 'a b'" }), [['sh', '-c', 'a b'], undefined]);
  t.strictSame(program({ entrypoint: '', command: ['ls'] }), [[], ['ls']]);
  const variables = { env: ['A=x=y', 'B=', 'SHELL_ONLY', 'UNSET'], envFromFile: [`${project.directory}/vars`] };
  t.strictSame(oneOff(variables).spec.task.environment, { A: 'x=y', B: '', C: 'vars', SHELL_ONLY: 'shell' });
  t.hasStrict(oneOff({ user: 'a:b', workdir: '/w', label: ['k=v'], capAdd: ['NET_RAW'] }).spec.task, {
    user: 'a:b',
    workingDir: '/w',
    labels: { k: 'v' },
    capAdd: ['NET_RAW'],
    capDrop: undefined,
  });
  const mounts = (...volume: string[]) =>
    oneOff({ volume }).spec.task.mounts?.map(({ source, target }) => `${source}:${target}`);
  t.strictSame(mounts('./x:/data:ro', 'data:/again'), [`${shell.directory}/x:/data`, 'data:/again']);
  t.match(mounts('other:/other'), ['data:/data', /^other\S*:\/other$/]);
  t.strictSame(mounts('shop_data:/again'), ['data:/data', 'data:/again'], "Docker's name means the project's volume");
  const ports = (flags: Partial<ServiceOverrides>) => oneOff(flags).spec.ports?.map(({ published }) => published);
  t.strictSame(
    [ports({}), ports({ servicePorts: true }), ports({ publish: ['9000:80'] })],
    [undefined, [8000], [9000]],
  );
});

void t.test("compose run names the flag in its error when a flag's value cannot be parsed", async (t) => {
  const cases = [
    [{ publish: ['x'] }, /^INVALID_OPTIONS --publish: invalid port/],
    [{ volume: ['a::b'] }, /^INVALID_OPTIONS --volume: invalid volume/],
    [{ entrypoint: '"' }, /^INVALID_OPTIONS --entrypoint: unbalanced/],
    [{ label: ['k'] }, /--label takes NAME=VALUE/],
    [{ env: ['=v'] }, /--env takes NAME/],
  ] as const;
  for (const [flags, message] of cases)
    t.match(
      describeRefusal(() => oneOff(flags)),
      message,
    );
});

void t.test(
  "a compose run container runs only once, and gets its service's DNS names only with --use-aliases",
  async (t) => {
    const planOf = ({ spec: of }: StackService) =>
      planStackService(observed(stackService(of, { currentSpec: of, acceptedGeneration: 2 }, 'run-job'))).objects;
    const objects = planOf(oneOff({}));
    const jobs = objects.filter(({ kind }) => kind === 'Job');
    t.equal(jobs.length, 1);
    t.hasStrict(jobs[0], { spec: { backoffLimit: 0, podFailurePolicy: undefined } });
    const aliases = (all: typeof objects): string => all.map((one) => dockerServiceOptionsOf(one)?.aliases).join();
    t.match(aliases(objects), 'job.default');
    t.notMatch(aliases(objects), /web|site/);
    t.match(aliases(planOf(oneOff({}, { usesAliases: true }))), /web\.default.*site\.default/);
  },
);

void t.test(
  'a compose run container waits for the client to attach unless it is detached, and its writable layer is discarded with --rm',
  async (t) => {
    const traits = (options: Partial<typeof attached>) => {
      const { spec: of } = oneOff({}, options);
      const template = buildPodTemplate(subject({ ...of, task: { ...of.task, retention } }), '1');
      const docker = dockerOptionsOf(template);
      return [template.spec?.containers[0]?.stdinOnce, 'startGate' in docker, 'replica' in docker];
    };
    t.strictSame(traits({}), [true, true, true]);
    t.strictSame(traits({ isDetached: true, isRemoved: true }), [undefined, false, false]);
  },
);

void t.test(
  'a compose run container releases its ports when it exits, and with --rm is deleted after a delay',
  async (t) => {
    const fields = { ports: [{ target: 80, published: 80 }], oneOff: { service: 'web', removeAfterSeconds: 5 } };
    const of = spec({ restart: { condition: 'none' } }, fields);
    const portsAfter = (job: object) =>
      planStackService(
        observed(stackService(of, { currentSpec: of, acceptedGeneration: 2 }), {
          workloads: storedWorkloads(subject(of), job),
        }),
      ).status.ports?.length;
    const failed = { conditions: [{ type: 'Failed', status: 'True' }] };
    t.strictSame([{}, { succeeded: 1 }, failed].map(portsAfter), [1, 0, 0]);

    const ended = pod({
      phase: 'Succeeded',
      ...container({ state: { terminated: { exitCode: 0, finishedAt: secondsAgo(2) } } }),
    });
    t.equal(findRemovalMs(stackService(of, { phase: 'Completed' }), [ended]), nowMs + 3000);
    t.equal(findRemovalMs(stackService(of, { phase: 'Failed' }), [pod(podStatus.ready())]), Infinity, 'it still runs');
    t.equal(findRemovalMs(stackService(of, { phase: 'Waiting' }), []), Infinity);
    t.equal(
      findRemovalMs(stackService(spec(), { phase: 'Completed' }), [ended]),
      Infinity,
      'a service is never removed',
    );
  },
);

void t.test(
  "the helper pod for accessing a stopped Compose service's files uses the service's user ID mapping, and is offline if the service lacks its own network",
  async (t) => {
    const annotationsFor = (task: Partial<Task>) =>
      buildFilesPod({ object: stackService(spec(task), { currentSpec: spec(task) }), pods: [] }, 1).metadata
        .annotations;
    const [usual, keepId] = [encodeDockerOptions({ stopTimeoutSeconds: 0 }), { 'flotilla.dev/keep-id': 'true' }];
    t.strictSame(annotationsFor({ labels: { ...keepId, other: 'x' }, init: true }), { ...usual, ...keepId });
    const offline = encodeDockerOptions({ network: 'loopback', stopTimeoutSeconds: 0 });
    t.strictSame(annotationsFor({ networkMode: 'loopback' }), offline);
    t.strictSame(annotationsFor({ networkMode: 'service', networkService: 'vpn' }), offline);
  },
);

void t.test('findNewerImageId returns an image ID only if a replica is known to run a different image', async (t) => {
  const newer = (running: string, pulled?: string) => {
    const object = stackService(spec());
    const annotations = pulled === undefined ? {} : { 'compose.flotilla.dev/pulled-image-id': pulled };
    const pods = [pod(container({ imageID: running }))];
    return findNewerImageId({ object: { ...object, metadata: { ...object.metadata, annotations } }, pods });
  };
  t.strictSame([newer('a', 'c'), newer('a', 'a'), newer('', 'b'), newer('a')], ['c', undefined, undefined, undefined]);
});

void t.test(
  'a StackService whose replica waits for a volume stays in phase Starting and reports the reason in its status message',
  async (t) => {
    const of = spec();
    const waiting = { reason: 'ContainerCreating', message: 'the claim has lost its data' };
    const pods = [pod({ phase: 'Pending', ...container({ state: { waiting } }) }, { of })];
    const { status } = planStackService(
      observed(stackService(of, { currentSpec: of, acceptedGeneration: 2 }), { pods }),
    );
    t.hasStrict(status, { phase: 'Starting', message: waiting.message });
  },
);

void t.test(
  "the spec of a compose run container includes the service's post_start hook only if the container is detached",
  async (t) => {
    t.strictSame(
      [oneOff({}).spec.task.postStart, oneOff({}, { isDetached: true }).spec.task.postStart],
      [undefined, ['hook']],
    );
  },
);

void t.test(
  "findProtectedClaims stops a compose run container with a different user ID mapping from changing file ownership in other services' volumes",
  async (t) => {
    const { project: original } = load(`
services:
  root: {image: i, volumes: [".:/app", "a:/a"]}
  user: {image: i, user: "1000", volumes: ["a:/a", "b:/b"]}
  named: {image: i, user: app, volumes: ["c:/c"]}
  keeping: {image: i, user: "1000", volumes: [".:/app", "d:/d"]}
  follower: {image: i, volumes: ["d:/d"]}
volumes: {a: , b: , c: , d: }`);
    const cases: readonly [
      name: string,
      flags: Partial<ServiceOverrides>,
      claims: string | undefined,
      warnings: number,
    ][] = [
      ['root', { env: ['A=b'] }, undefined, 0],
      ['root', { user: '1000:1000' }, 'a', 1],
      ['root', { env: ['PUID=1000'] }, 'a', 1],
      ['root', { user: 'node' }, 'a', 0],
      ['user', { volume: ['.:/out'] }, 'a', 1],
      ['named', { volume: ['.:/out'] }, undefined, 0],
      ['named', { user: '1000', volume: ['.:/out', 'foreign:/f'] }, 'c,foreign', 1],
      ['keeping', { volume: ['a:/a', 'foreign:/f'] }, 'a,foreign', 1],
      ['follower', { user: '1000', volume: ['.:/out'] }, undefined, 0],
    ];
    for (const [name, flags, ...expected] of cases) {
      const warnings: string[] = [];
      const changed = overrideService(original, name, { command: [], ...flags }, shell);
      const claims = findProtectedClaims(changed, {
        original,
        name,
        uid: 1000,
        warn: (line) => warnings.push(line),
      });
      t.strictSame([claims?.join(), warnings.length], expected, `${name} ${JSON.stringify(flags)}`);
    }
  },
);
