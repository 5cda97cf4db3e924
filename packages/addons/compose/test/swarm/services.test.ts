/**
 * These tests call the HTTP endpoints behind `docker service create`, `inspect`, `update`, `rollback`, `rm`, `ps` and
 * `logs`.
 */
import { once } from 'node:events';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { buffer } from 'node:stream/consumers';
import t from 'tap';
import { type PodStatus, conflict, forbidden, persistentVolumeClaims, pods, secrets } from '@flotilla/api';
import { stackServices } from '@flotilla/compose';
import { createdAt, dockerId, serviceSpec, startEngine } from '../support/engine.ts';
import { container, podStatus, secondsAgo, spec, stackService } from '../support/objects.ts';

const { crashing, creating, exited, ready, readyAfterCrash, unpullable, unready } = podStatus;
const create = 'POST /v1.47/services/create';
const refusal = (status: number, message: string) => [status, { message }];
const replicated = (Replicas: number) => ({ Mode: { Replicated: { Replicas } } });
const version = (Image: string) => serviceSpec('web', { Image }, replicated(1));
const registryAuth = (auth: object) => ({ 'x-registry-auth': Buffer.from(JSON.stringify(auth)).toString('base64url') });
const login = registryAuth({ username: 'u', password: 'p', serveraddress: 'registry.test' });

await t.test(
  'inspecting a Swarm service returns its spec as it was sent, along with its ports and task counts',
  async (t) => {
    const { call, get, stored, setStatus } = await startEngine(t);
    const EndpointSpec = { Ports: [{ TargetPort: 80 }] };
    const sent = serviceSpec('a_b', { OomScoreAdj: 1 }, { EndpointSpec, ...replicated(3) });
    const answer = await call(create, { ...sent, Labels: null });
    const ID = dockerId(await stored('a-b-648fa'));
    t.strictSame(answer, [201, { ID, Warnings: ['OomScoreAdj is not supported, and is ignored'] }]);
    const described = { ID, Version: { Index: 1 }, CreatedAt: createdAt, UpdatedAt: createdAt, Spec: sent };
    t.strictSame(await get('/services/a_b'), {
      ...described,
      Endpoint: { Spec: EndpointSpec, Ports: [] },
      ServiceStatus: { RunningTasks: 0, DesiredTasks: 3, CompletedTasks: 0 },
    });

    const update = { state: 'updating', message: 'why', startedAt: 'start' } as const;
    const ports = [
      { target: 80, published: 30_080 },
      { target: 53, published: 53, protocol: 'UDP', mode: 'host' },
    ] as const;
    await setStatus('a-b-648fa', { ports, update, replicas: { desired: 5, running: 4, ready: 2, completed: 1 } });
    const Ports = [
      { Protocol: 'tcp', TargetPort: 80, PublishedPort: 30_080, PublishMode: 'ingress' },
      { Protocol: 'udp', TargetPort: 53, PublishedPort: 53, PublishMode: 'host' },
    ];
    t.strictSame(await get(`/services/${ID.slice(0, 5)}`), {
      ...described,
      UpdatedAt: 'start',
      Endpoint: { Spec: EndpointSpec, Ports },
      UpdateStatus: { State: 'updating', Message: 'why', StartedAt: 'start' },
      ServiceStatus: { RunningTasks: 4, DesiredTasks: 3, CompletedTasks: 1 },
    });
    await setStatus('a-b-648fa', { update: { ...update, state: 'completed', completedAt: 'end' } });
    t.hasStrict(await get(`/services/${ID}`), {
      UpdateStatus: { CompletedAt: 'end' },
      ServiceStatus: { RunningTasks: 2 },
    });
  },
);

await t.test(
  'the Swarm API lists only StackServices that were created through it, and filters them by name, ID, label and mode',
  async (t) => {
    const { api, call, filter, get, setStatus } = await startEngine(t);
    await api
      .resource(stackServices)
      .create({ ...stackService(spec()), metadata: { namespace: 'swarm', name: 'foreign' } });
    await call(create, serviceSpec('web', {}, { Labels: { stack: 'shop', query: 'a=b' } }));
    await call(create, serviceSpec('web-agent', {}, { Labels: { stack: 'tools' }, Mode: { GlobalJob: {} } }));
    await call(create, serviceSpec('db'));
    const cases = [
      [{}, 'db web web-agent'],
      [{ name: { web: true } }, 'web web-agent'],
      [{ names: ['web', 'db'] }, 'db web'],
      [{ id: [String((await get('/services/db'))['ID']).slice(0, 10)] }, 'db'],
      [{ label: ['stack'] }, 'web web-agent'],
      [{ label: ['stack=tools'] }, 'web-agent'],
      [{ label: ['stack', 'query=a=b'] }, 'web'],
      [{ mode: ['replicated'], name: ['web'] }, 'web'],
    ] as const;
    for (const [filters, names] of cases) {
      const found = await filter<{ Spec: { Name: string } }>('/services', filters);
      t.equal(
        found
          .map(({ Spec }) => Spec.Name)
          .sort()
          .join(' '),
        names,
        JSON.stringify(filters),
      );
    }
    t.strictSame(await call('GET /services?filters={"constructor":[]}'), refusal(400, "invalid filter 'constructor'"));
    t.hasStrict(await get('/services/web-agent'), {
      ServiceStatus: { DesiredTasks: 0 },
      JobStatus: { JobIteration: { Index: 0 } },
    });
    await setStatus('web-agent', { replicas: { desired: 5, running: 0, ready: 0, completed: 0 } });
    t.hasStrict(await get('/services/web-agent'), { ServiceStatus: { DesiredTasks: 5 } });
  },
);

await t.test(
  'the Swarm API rejects a service that cannot run, and leaves no StackService or Secret behind',
  async (t) => {
    const { call, cluster, objects } = await startEngine(t);
    const noName = 'a name is required: up to 64 letters, digits, "-", "_" and "."';
    const cases = [
      ...['-a', 'a b', 'a'.repeat(65)].map((name) => [serviceSpec(name), 400, noName] as const),
      [undefined, 400, 'a service needs an image'],
      [{ Name: 'web', TaskTemplate: {} }, 400, 'a service needs an image'],
      [
        serviceSpec('web', { Groups: ['a'], Hostname: '-' }),
        400,
        'the group "a" must be given as a number; the hostname "-" must have 1 to 64 letters, digits, dots, dashes and underscores',
      ],
      [
        { Name: 'web', TaskTemplate: { ContainerSpec: { Image: 'i' }, Networks: [{ Target: 'none' }] } },
        404,
        'network none not found',
      ],
    ] as const;
    for (const [body, status, message] of cases)
      t.strictSame(await call(create, body), refusal(status, message), message);
    cluster.verdict = { phase: 'Failed', message: 'exceeded quota' };
    t.strictSame(await call(create, serviceSpec('web'), login), refusal(400, 'exceeded quota'));
    t.strictSame([await objects(stackServices), await objects(secrets)], [[], []]);

    cluster.verdict = { phase: 'Starting', message: 'pulling' };
    t.equal((await call(create, serviceSpec('Web')))[0], 201);
    t.strictSame(
      await call(create, serviceSpec('Web')),
      refusal(409, 'name conflicts with an existing object: service Web already exists'),
    );
    cluster.intercept = ({ verb, ref }) =>
      verb === 'create' && Promise.reject(forbidden({ ...ref, group: '' }, '', 'no rights'));
    t.strictSame(await call(create, serviceSpec('db')), refusal(403, 'stackservices is forbidden: no rights'));
    const mounting = serviceSpec('db', { Mounts: [{ Source: 'data', Target: '/a' }] });
    t.strictSame(await call(create, mounting), refusal(403, 'persistentvolumeclaims is forbidden: no rights'));
  },
);

await t.test(
  'if no controller runs, creating a Swarm service stores it and returns a warning after 30 s',
  async (t) => {
    const { call, cluster, clock, objects } = await startEngine(t);
    cluster.verdict = undefined;
    const answer = await call(create, serviceSpec(''));
    const warning =
      'the service is stored, but no controller has seen it yet: check that `flotilla addons list` shows compose as enabled';
    const stored = await objects(stackServices);
    t.strictSame([answer, clock.waitedMs()], [[201, { ID: stored.map(dockerId)[0], Warnings: [warning] }], 30_000]);
    t.match(stored[0]?.metadata.name, /^service-[0-9a-f]{6}$/, 'a service without a name gets one');
  },
);

await t.test(
  'deleting a Swarm service deletes the Secret with its registry credentials, but keeps the PersistentVolumeClaim of its named volume',
  async (t) => {
    const { api, call, objects, stored } = await startEngine(t);
    const Mounts = [{ Source: 'data', Target: '/a' }, { Target: '/b' }, { Type: 'bind', Source: '/s', Target: '/c' }];
    for (const auth of [{ serveraddress: 'registry.test' }, { password: 'p' }])
      await call(create, serviceSpec(`db${Object.keys(auth)[0]}`, { Mounts }), registryAuth(auth));
    t.strictSame(await objects(secrets), [], 'incomplete credentials are not stored');
    t.equal((await call(create, serviceSpec('web', { Mounts }), login))[0], 201);
    const config = btoa('{"auths":{"registry.test":{"username":"u","password":"p"}}}');
    t.hasStrict(await objects(secrets), [
      {
        metadata: { name: 'registry.web' },
        type: 'kubernetes.io/dockerconfigjson',
        data: { '.dockerconfigjson': config },
      },
    ]);
    await call('POST /services/web/update?version=1', version('v2'));
    t.strictSame(
      (await stored('web')).spec.task.pullSecrets,
      ['registry.web'],
      'an update without credentials keeps them',
    );
    await api
      .resource(secrets)
      .patch(
        { namespace: 'swarm', name: 'registry.web' },
        { type: 'application/merge-patch+json', body: { data: { '.dockerconfigjson': btoa('{}') } } },
      );
    t.equal(
      (await call('POST /services/web/update?version=2', version('v3'), login))[0],
      200,
      'an update with credentials replaces them',
    );

    t.strictSame(await call('DELETE /services/web'), [204, '']);
    t.strictSame(
      [await call('GET /services/web'), await objects(secrets)],
      [refusal(404, 'service web not found'), []],
    );
    t.strictSame(
      (await objects(persistentVolumeClaims)).map(({ metadata, spec }) => [
        metadata.name,
        metadata.annotations,
        spec.accessModes,
        spec.resources,
      ]),
      [
        [
          'volume.data',
          { 'flotilla.dev/volume-per-node': 'true' },
          ['ReadWriteOnce'],
          { requests: { storage: '1Gi' } },
        ],
      ],
    );
  },
);

await t.test(
  'a Swarm service update requires the current version, and a rollback restores the previous spec using its rollback policy',
  async (t) => {
    const { call, get, stored, cluster } = await startEngine(t);
    const first = { ...version('v1'), RollbackConfig: { Parallelism: 7 } };
    await call(create, first);
    const update = (query: string, body: object = {}) => call(`POST /services/web/update?${query}`, body);
    t.strictSame(
      await update('version=1&rollback=previous'),
      refusal(400, 'service web does not have a previous spec'),
    );
    t.strictSame(await update('version=2', version('v2')), refusal(409, 'update out of sequence'));
    t.strictSame(await update('version=1', serviceSpec('other')), refusal(400, 'renaming services is not supported'));
    t.strictSame(await update('version=1', version('v2')), [200, { Warnings: [] }]);
    t.hasStrict(await get('/services/web'), { Version: { Index: 2 }, Spec: version('v2'), PreviousSpec: first });
    t.strictSame(await update('version=2&rollback=previous'), [200, { Warnings: [] }]);
    t.hasStrict((await stored('web')).spec, { task: { image: 'v1' }, update: { parallelism: 7 } });

    const earlier = { state: 'completed', message: '', startedAt: 'start' } as const;
    cluster.verdict = {
      acceptedGeneration: 3,
      currentSpec: (await stored('web')).spec,
      update: earlier,
      phase: 'Failed',
      message: 'invalid',
    };
    t.strictSame(await update('version=3', version('v3')), [200, { Warnings: ['invalid'] }]);
    const { Spec, PreviousSpec, UpdateStatus } = await get('/services/web');
    t.strictSame(
      [Spec, PreviousSpec, UpdateStatus],
      [version('v3'), first, undefined],
      'a spec that is not accepted yet has no update',
    );
  },
);

await t.test(
  'after an automatic rollback, the Swarm API shows the old spec, and sending the failed spec again retries it',
  async (t) => {
    const { call, get, stored, setStatus } = await startEngine(t);
    await call(create, version('v1'));
    const { spec: currentSpec } = await stored('web');
    const generationAfter = async (image: string) => {
      await call(`POST /services/web/update?version=${(await stored('web')).metadata.generation}`, version(image));
      return (await stored('web')).metadata.generation;
    };
    t.strictSame([await generationAfter('v1'), await generationAfter('v2')], [1, 2]);
    await setStatus('web', { currentSpec });
    t.strictSame((await get('/services/web'))['Spec'], version('v1'));
    t.equal(await generationAfter('v2'), 3);
    t.strictSame((await get('/services/web'))['Spec'], version('v2'));
  },
);

await t.test(
  "a Swarm service update is retried up to ten times after conflicts with the controller, but not after another user's change",
  async (t) => {
    const { api, call, cluster } = await startEngine(t);
    await call(create, version('v1'));
    async function updateAgainst(
      index: number,
      failures: number,
      error = conflict({ group: '', resource: 'stackservices' }, 'web'),
    ) {
      let left = failures;
      cluster.intercept = ({ verb, ref }) =>
        verb === 'update' && !ref.subresource && left-- > 0 && Promise.reject(error);
      return (await call(`POST /services/web/update?version=${index}`, version(`v${index + 1}`)))[0];
    }
    const denied = forbidden({ group: '', resource: 'stackservices' }, 'web', 'no rights');
    t.strictSame(
      [await updateAgainst(1, 10), await updateAgainst(2, 11), await updateAgainst(2, 1, denied)],
      [200, 409, 403],
    );
    const scale = { type: 'application/merge-patch+json', body: { spec: { replicas: 9 } } } as const;
    cluster.intercept = ({ verb, ref }) =>
      verb === 'update' &&
      !ref.subresource &&
      api.resource(stackServices).patch({ namespace: 'swarm', name: 'web' }, scale);
    t.strictSame(
      await call('POST /services/web/update?version=2', version('v9')),
      refusal(409, 'update out of sequence'),
    );
  },
);

interface TaskView {
  readonly ID: string;
  readonly Slot?: number;
  readonly DesiredState: string;
  readonly Status: { readonly State: string; readonly Message: string; readonly Err?: string };
}

await t.test(
  "the Swarm API shows a pod as a task, and includes the service's task template only if the pod is up to date",
  async (t) => {
    const { call, get, addTask, stored, setStatus } = await startEngine(t);
    await call(create, {
      ...serviceSpec('web'),
      TaskTemplate: { ContainerSpec: { Image: 'i', User: 'u' }, ForceUpdate: 1 },
    });
    await setStatus('web', { revision: 'r' });
    const [newest, older] = ready(60).conditions?.toReversed() ?? [];
    const current = await addTask('current', 'web', {
      ...ready(60),
      conditions: [newest ?? [], older ?? [], { type: 'Other', status: 'True' }].flat(),
    });
    await addTask('old', 'web', {}, { revision: 'old' });
    t.strictSame(await get(`/tasks/${dockerId(current)}`), {
      ID: dockerId(current),
      Version: { Index: Number(current.metadata.resourceVersion) },
      CreatedAt: createdAt,
      UpdatedAt: createdAt,
      Labels: {},
      ServiceID: dockerId(await stored('web')),
      Slot: 1,
      NodeID: 'n1',
      Spec: { ContainerSpec: { Image: 'image:r', User: 'u' }, ForceUpdate: 1 },
      Status: { Timestamp: secondsAgo(60), State: 'running', Message: 'ready' },
      DesiredState: 'running',
    });
    const { Spec, Slot, Status } = await get('/tasks/old');
    t.strictSame(
      [Spec, Slot, Status],
      [{ ContainerSpec: { Image: 'image:old' } }, 1, { Timestamp: createdAt, State: 'preparing', Message: 'starting' }],
    );
    t.strictSame(await call('GET /tasks/none'), refusal(404, 'task none not found'));
  },
);

await t.test("the Swarm API maps a pod's status to a Swarm task state and desired state", async (t) => {
  const { api, call, get, addTask } = await startEngine(t);
  await call(create, serviceSpec('web'));
  const future = { state: { running: { startedAt: '2999-01-01T00:00:00Z' } } };
  const cases: readonly (readonly [name: string, PodStatus, expected: string])[] = [
    [
      'unscheduled',
      { conditions: [{ type: 'PodScheduled', status: 'False', message: 'no node' }] },
      'pending, to be running: no node',
    ],
    ['creating', creating(), 'preparing, to be running'],
    ['unpullable', unpullable(), 'rejected, to be running: ErrImagePull: not found'],
    ['crashing', crashing(), 'failed, to be running: crashing exited with code 3'],
    [
      'restarted',
      container({ ...future, lastState: { terminated: { exitCode: 3 } } }),
      'starting, to be running: restarted exited with code 3',
    ],
    ['sick', unready(1e9), 'starting, to be running: sick is unhealthy'],
    ['recovered', readyAfterCrash(), 'running, to be running'],
    ['completed', exited(0), 'complete, to be shutdown'],
    ['failed', exited(2), 'failed, to be shutdown: failed exited with code 2'],
    ['leaving', unpullable(), 'running, to be shutdown'],
    ['leaving-ended', exited(2), 'shutdown, to be shutdown'],
  ];
  for (const [name, status, expected] of cases) {
    const { metadata } = await addTask(name, 'web', status, {
      nodeName: name === 'unscheduled' ? '' : 'n1',
      finalizers: ['example.com/held'],
    });
    if (name.startsWith('leaving')) await api.resource(pods).delete(metadata);
    const { Status, DesiredState } = await get<TaskView>(`/tasks/${name}`);
    t.equal(`${Status.State}, to be ${DesiredState}${Status.Err ? `: ${Status.Err}` : ''}`, expected, name);
  }
});

await t.test('the Swarm API numbers task slots by age with failed tasks last, and supports task filters', async (t) => {
  const { call, get, filter, addTask, cluster, stored, setStatus } = await startEngine(t);
  await call(create, serviceSpec('web', {}, { Labels: { stack: 'shop' } }));
  await call(create, serviceSpec('agent', {}, { Mode: { Global: {} } }));
  await call(create, serviceSpec('job', {}, { Mode: { ReplicatedJob: {} } }));
  await setStatus('web', { revision: 'r' });
  const tasks = [await addTask('failed', 'web', exited(1)), await addTask('older', 'web', ready())];
  await cluster.clock.advance(1000);
  tasks.push(
    await addTask('newer', 'web', ready()),
    await addTask('agent', 'agent', ready(), { nodeName: 'n2' }),
    await addTask('job', 'job', ready()),
    await addTask('orphan', 'removed', ready(), { annotations: { stack: 'shop' } }),
    await addTask('far', 'web', ready(), { namespace: 'other' }),
  );
  const names = new Map(tasks.map((task) => [dockerId(task), task.metadata.name]));
  const cases = [
    [{}, 'older.1 agent job.0 newer.2 orphan failed.3'],
    [{ id: [[...names.keys()][1]?.slice(0, 10)] }, 'older.1'],
    [{ name: ['web.2', 'agent.n'] }, 'agent newer.2'],
    [{ service: ['job', dockerId(await stored('agent'))] }, 'agent job.0'],
    [{ node: ['n2'] }, 'agent'],
    [{ label: ['stack=shop'] }, 'older.1 newer.2 orphan failed.3'],
    [{ 'desired-state': ['shutdown', 'complete'] }, 'job.0 orphan failed.3'],
    [{ '_up-to-date': ['true'] }, 'older.1 newer.2 failed.3'],
  ] as const;
  for (const [filters, expected] of cases) {
    const found = await filter<TaskView>('/tasks', filters);
    t.equal(
      found.map(({ ID, Slot }) => [names.get(ID), Slot ?? []].flat().join('.')).join(' '),
      expected,
      JSON.stringify(filters),
    );
  }
  t.hasStrict(
    [await get('/tasks/job'), await get('/tasks/orphan')],
    [{ JobIteration: { Index: 0 } }, { ServiceID: 'removed' }],
  );
});

/** Decodes a multiplexed Docker log stream, and returns each frame as `STREAM TEXT`. */
function readFrames(bytes: Buffer): readonly string[] {
  if (bytes.length === 0) return [];
  const end = 8 + bytes.readUInt32BE(4);
  return [`${bytes.readUInt32LE(0)} ${bytes.toString('utf8', 8, end)}`, ...readFrames(bytes.subarray(end))];
}

/**
 * Returns a fake for the API server's pod log endpoint. A pod's log is one line with the pod's name, except that the
 * pod `down` gets an error and the pod `long` gets a line of 1.5 MiB.
 */
function logServer() {
  const asked: string[] = [];
  const serve = ({ url = '' }: IncomingMessage, response: ServerResponse): void => {
    const [, name, query] = /^\/api\/v1\/namespaces\/swarm\/pods\/(.*)\/log\?(.*)$/.exec(decodeURIComponent(url)) ?? [];
    asked.push(`${name} ${query}`);
    if (name === 'down') response.writeHead(503).end('the node is down\n');
    else response.end(name === 'long' ? `T1 ${'a'.repeat(1.5 * 2 ** 20)}\nT2 end\n` : `T1 from ${name}\n`);
  };
  return { asked, serve };
}

await t.test(
  "`docker service logs` returns the logs of all of a service's tasks that have started, in Docker's multiplexed format",
  async (t) => {
    const { asked, serve } = logServer();
    const { call, docker, addTask, stored } = await startEngine(t, serve);
    const open = (path: string) => docker.send({ method: 'GET', path });
    const frames = async (path: string) => readFrames(await buffer(await open(path)));
    await call(create, serviceSpec('web'));
    await call(create, serviceSpec('terminal', { TTY: true }));
    const running = await addTask('running', 'web', ready());
    const others = { crashing: crashing(), ended: exited(0), creating: creating(), unknown: container({}), new: {} };
    for (const [name, status] of Object.entries(others)) await addTask(name, 'web', status);
    await addTask('tty', 'terminal', ready());
    for (const name of ['down', 'long']) await addTask(name, 'removed', ready());

    t.strictSame((await frames('/services/web/logs?tail=all&timestamps=0')).toSorted(), [
      '1 from crashing\n',
      '1 from ended\n',
      '1 from running\n',
    ]);
    t.strictSame(new Set(asked.splice(0).map((line) => line.split(' ')[1])), new Set(['timestamps=true&follow=false']));
    const details = `com.docker.swarm.node.id=n1,com.docker.swarm.service.id=${dockerId(await stored('web'))},com.docker.swarm.task.id=${dockerId(running)}`;
    t.strictSame(await frames('/tasks/running/logs?timestamps=1&details=true&tail=10&since=60'), [
      `1 T1 ${details} from running\n`,
    ]);
    t.strictSame(asked, ['running timestamps=true&follow=false&tailLines=10&sinceTime=1970-01-01T00:01:00.000Z']);

    const terminal = await open('/services/terminal/logs');
    t.strictSame(
      [terminal.headers['content-type'], String(await buffer(terminal))],
      ['application/vnd.docker.multiplexed-stream', 'from tty\n'],
    );
    t.strictSame(await frames('/tasks/down/logs'), ['2 this log is incomplete: the node is down\n']);
    const pieces = await frames('/tasks/long/logs?timestamps=1');
    t.strictSame(
      pieces.map((piece) => piece.replace(/a+/, 'a')),
      ['1 T1 a\n', '1 T1 a\n', '1 T2 end\n'],
      'the pieces of a long line have its time',
    );
    t.equal(pieces.join('').replaceAll(/[^a]+/g, '').length, 1.5 * 2 ** 20);
    t.strictSame(await call('GET /services/none/logs'), refusal(404, 'service none not found'));
  },
);

await t.test(
  '`docker service logs --follow` picks up new tasks and restarted containers, and is cut off if the cluster becomes unreachable',
  async (t) => {
    const { asked, serve } = logServer();
    const { api, call, cluster, docker, addTask } = await startEngine(t, serve);
    await call(create, serviceSpec('web'));
    const first = await addTask('first', 'web', ready());
    const response = await docker.send({ method: 'GET', path: '/services/web/logs?follow=1&tail=5' });
    const nextFrames = async () => readFrames((await once(response, 'data'))[0] as Buffer);
    t.strictSame(await nextFrames(), ['1 from first\n']);
    t.strictSame((await Promise.all([nextFrames(), addTask('second', 'web', exited(0))]))[0], ['1 from second\n']);
    t.strictSame(
      (await Promise.all([nextFrames(), api.resource(pods).updateStatus({ ...first, status: readyAfterCrash() })]))[0],
      ['1 from first\n'],
    );
    t.strictSame(asked, [
      'first timestamps=true&follow=true&tailLines=5',
      'second timestamps=true&follow=false',
      'first timestamps=true&follow=true',
    ]);
    cluster.intercept = () => Promise.reject(new Error('unreachable'));
    await t.rejects(buffer(response), { code: 'ECONNRESET' });
  },
);

await t.test('a Swarm service is rejected if it asks for a restriction that would not be applied', async (t) => {
  const { call } = await startEngine(t);
  const cases = {
    'Privileges.Seccomp.Profile': { Privileges: { Seccomp: { Mode: 'custom', Profile: 'e30=' } } },
    'Privileges.SELinuxContext.Level': { Privileges: { SELinuxContext: { Level: 's0:c1' } } },
  };
  for (const [path, settings] of Object.entries(cases))
    t.match(await call(create, serviceSpec('web', settings)), refusal(400, `${path} is not supported`));
});
