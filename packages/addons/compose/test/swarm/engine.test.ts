/**
 * These tests call the Swarm API over HTTP, except for its service endpoints. They check which paths are served, and
 * the endpoints behind `docker info`, `docker node`, `docker secret`, `docker config` and `docker network`.
 */
import { hostname } from 'node:os';
import t from 'tap';
import { type Node, configMaps, forbidden, nodes, pods, secrets, serviceLabel } from '@flotilla/api';
import { stackServices } from '@flotilla/compose';
import { lookUp } from '../../dist/swarm/engine-api.js';
import { createdAt, dockerId, serviceSpec, startEngine } from '../support/engine.ts';
import { node, spec } from '../support/objects.ts';

const refusal = (status: number, message: string) => [status, { message }];
const manager = { 'node-role.kubernetes.io/control-plane': '' };

interface Versioned {
  readonly Version: { readonly Index: number };
  readonly Spec: object;
}

await t.test('the Swarm API identifies itself as an active manager with Docker API version 1.47', async (t) => {
  const { send, call } = await startEngine(t);
  t.hasStrict(await send('GET /_ping'), {
    status: 200,
    body: 'OK',
    headers: { 'api-version': '1.47', ostype: 'linux', swarm: 'active/manager' },
  });
  const Details = {
    ApiVersion: '1.47',
    MinAPIVersion: '1.41',
    Os: 'linux',
    Arch: process.arch.replace('x64', 'amd64'),
  };
  t.strictSame(await call('GET /v1.41/version'), [
    200,
    {
      ...Details,
      Version: '1.2.3',
      Platform: { Name: 'Flotilla' },
      Components: [{ Name: 'Flotilla', Version: '1.2.3', Details }],
    },
  ]);
  t.strictSame(await call('GET /distribution/nginx/json'), [200, { Descriptor: {}, Platforms: [] }]);
});

await t.test(
  'the Swarm API returns 501 for unsupported Docker endpoints, and suggests which command to use instead',
  async (t) => {
    const { call } = await startEngine(t);
    const usual = 'use `docker service`, `flotilla compose` or `kubectl`';
    const advice = {
      swarm: 'add and remove machines with `flotilla init`, `flotilla join` and `flotilla leave`',
      images: 'use `flotilla image`',
      build: 'use `flotilla image build`',
      containers: usual,
      constructor: usual,
    };
    for (const [first, instead] of Object.entries(advice))
      t.strictSame(
        await call(`GET /${first}/json`),
        refusal(501, `Flotilla serves only the Swarm part of Docker's API, and /${first} is not served: ${instead}`),
      );
    for (const line of [
      'POST /nodes/create',
      'POST /tasks/a/update',
      'DELETE /nodes/a',
      'GET /nodes/a/logs',
      'GET /services//logs',
      'GET /services/a/update',
      'PUT /secrets/create',
      'POST /secrets/a',
      'POST /secrets/create/more',
      'POST /secrets//update',
      'DELETE /secrets',
      'DELETE /secrets/a/more',
    ])
      t.strictSame(await call(line), refusal(501, `${line} is not served`), line);
  },
);

await t.test('the Swarm API rejects a request body that is not JSON or is larger than 2 MiB', async (t) => {
  const { call } = await startEngine(t);
  const post = (body: string) => call('POST /secrets/create', body);
  t.match(await post('{'), [400, { message: /JSON/ }]);
  t.match(await post('[]'.padStart(2 ** 21)), [400, { message: /^a name is required/ }]);
  t.strictSame(await post('[]'.padStart(2 ** 21 + 1)), refusal(413, 'the request is larger than 2 MiB'));
});

await t.test('lookUp finds a Swarm object by its ID, then by its name, then by a prefix of its ID', async (t) => {
  const all = [
    { id: 'abc', name: 'abd' },
    { id: 'abd', name: 'x' },
    { id: 'xyz', name: 'y' },
  ];
  const find = (ref: string) => lookUp(all, { what: 'thing', ref }, (one) => one).id;
  t.strictSame(['abd', 'x', 'xy'].map(find), ['abd', 'abd', 'xyz']);
  t.throws(() => find('ab'), { httpStatus: 400, message: 'thing ab is ambiguous' });
  t.throws(() => find('yz'), { httpStatus: 404, message: 'thing yz not found' });
});

await t.test(
  '`docker info` reports the number of nodes, and also works for a user who may not list Nodes',
  async (t) => {
    const { api, call, get, cluster } = await startEngine(t);
    for (const one of [node('0-worker'), node('1-server', manager)]) await api.resource(nodes).create(one);
    const engine = { OSType: 'linux', OperatingSystem: 'Flotilla', ServerVersion: '1.2.3' };
    const active = { LocalNodeState: 'active', ControlAvailable: true };
    t.strictSame(await get('/info'), {
      Name: '1-server',
      ...engine,
      Swarm: { NodeID: '1-server', ...active, Nodes: 2, Managers: 1 },
    });
    await api.resource(nodes).create(node(hostname().toLowerCase()));
    t.equal((await get('/info'))['Name'], hostname().toLowerCase(), 'this machine is the node that answers');
    cluster.intercept = ({ ref }) => Promise.reject(forbidden(ref, '', 'no rights'));
    t.strictSame(await get('/info'), { ...engine, Swarm: { ...active, Nodes: 0, Managers: 0 } });
    cluster.intercept = () => Promise.reject(new Error('unreachable'));
    t.strictSame(await call('GET /info'), refusal(500, 'unreachable'));
  },
);

await t.test(
  "the Swarm API shows a node's role, state and labels, but hides Kubernetes and Flotilla labels",
  async (t) => {
    const { api, call, get, filter } = await startEngine(t);
    const inspect = async (name: string) => ({ ...(await get(`/nodes/${name}`)), Version: undefined });
    const status = {
      conditions: [
        { type: 'MemoryPressure', status: 'False' },
        { type: 'Ready', status: 'True' },
      ],
      addresses: [{ type: 'InternalIP', address: '10.0.0.1' }],
      capacity: { cpu: '1500m', memory: '1Ki' },
      nodeInfo: { architecture: 'arm64', operatingSystem: 'linux', kubeletVersion: 'v1' },
    } as unknown as Node['status'];
    const down = {
      conditions: [
        { type: 'MemoryPressure', status: 'True' },
        { type: 'Ready', status: 'Unknown' },
      ],
    };
    await api.resource(nodes).create({ ...node('worker', {}, { unschedulable: true }), status: down });
    t.hasStrict(
      await get('/nodes/work'),
      { Spec: { Role: 'manager' }, ManagerStatus: { Reachability: 'unreachable' } },
      'without servers, all are managers',
    );
    const Labels = { disk: 'ssd', 'myk8s.io/a': 'b' };
    await api
      .resource(nodes)
      .create({ ...node('server', { ...manager, ...Labels, 'k8s.io/a': 'b', 'flotilla.dev/a': 'b' }), status });
    const common = { Version: undefined, CreatedAt: createdAt, UpdatedAt: createdAt };
    t.strictSame(await inspect('server'), {
      ...common,
      ID: 'server',
      Spec: { Labels, Role: 'manager', Availability: 'active' },
      Description: {
        Hostname: 'server',
        Platform: { Architecture: 'arm64', OS: 'linux' },
        Resources: { NanoCPUs: 1.5e9, MemoryBytes: 1024 },
        Engine: { EngineVersion: 'v1' },
      },
      Status: { State: 'ready', Addr: '10.0.0.1' },
      ManagerStatus: { Reachability: 'reachable', Addr: '10.0.0.1' },
    });
    const { Spec, Status, ManagerStatus } = await get('/nodes/worker');
    t.strictSame(
      [Spec, Status, ManagerStatus],
      [{ Labels: {}, Role: 'worker', Availability: 'pause' }, { State: 'down' }, undefined],
    );
    for (const filters of [{ id: ['serv'] }, { name: ['serv'] }, { role: ['manager'] }, { 'node.label': ['disk=ssd'] }])
      t.strictSame(
        (await filter<{ ID: string }>('/nodes', filters)).map(({ ID }) => ID),
        ['server'],
        JSON.stringify(filters),
      );
    t.strictSame(await filter('/nodes', { 'node.label': ['disk', 'other'] }), []);
    t.strictSame(await call('GET /nodes/none'), refusal(404, 'node none not found'));
  },
);

await t.test(
  "`docker node update` sets a node's labels and availability, and preserves Kubernetes labels and unrelated taints",
  async (t) => {
    const { api, call, get } = await startEngine(t);
    const reserved = { key: 'reserved', effect: 'NoSchedule' };
    await api.resource(nodes).create(node('n1', { ...manager, old: 'a' }, { taints: [reserved] }));
    await api.resource(nodes).create(node('n2', manager));
    const update = async (fields: object, name = 'n1') => {
      const { Version, Spec } = await get<Versioned>(`/nodes/${name}`);
      return call(`POST /nodes/${name}/update?version=${Version.Index}`, { ...Spec, ...fields });
    };
    const stale = (await get<Versioned>('/nodes/n1')).Version.Index;
    const cases = [
      ['drain', true, [reserved, { key: 'flotilla.dev/drained', effect: 'NoSchedule' }]],
      ['pause', true, [reserved]],
      ['active', false, [reserved]],
    ] as const;
    for (const [Availability, isCordoned, taints] of cases) {
      t.strictSame(await update({ Availability, Labels: { new: 'b' } }), [200, {}]);
      const { metadata, spec } = await api.resource(nodes).get({ name: 'n1' });
      t.strictSame(
        [metadata.labels, spec.unschedulable === true, spec.taints],
        [{ ...manager, new: 'b' }, isCordoned, taints],
        Availability,
      );
      t.hasStrict(await get('/nodes/n1'), { Spec: { Availability } });
    }
    t.strictSame(await update({ Availability: 'pause' }, 'n2'), [200, {}]);
    t.strictSame(await call(`POST /nodes/n1/update?version=${stale}`, {}), refusal(409, 'update out of sequence'));
    t.strictSame(
      await update({ Role: 'worker' }),
      refusal(400, "a node's role cannot be changed: it is set by the token that the node used for `flotilla join`"),
    );
    t.strictSame(
      await update({ Availability: undefined }),
      refusal(400, 'the availability must be active, pause or drain'),
    );
  },
);

for (const [kind, type, field] of [
  ['secret', secrets, 'data'],
  ['config', configMaps, 'binaryData'],
] as const) {
  await t.test(
    `a Swarm ${kind} is stored as an immutable ${type.kind}, and only its labels can be updated`,
    async (t) => {
      const { api, call, get, objects, cluster } = await startEngine(t);
      const resource = api.resource(type as typeof secrets);
      await resource.create({
        apiVersion: 'v1',
        kind: type.kind,
        metadata: { namespace: 'swarm', name: 'foreign' },
      } as never);
      const sent = { Name: 'a_b', Labels: { a: 'b' }, Data: btoa('content') };
      const answer = await call(`POST /${kind}s/create`, sent);
      const stored = () => resource.get({ namespace: 'swarm', name: `${kind}.a-b-648fa` });
      const holder = await stored();
      const ID = dockerId(holder);
      t.strictSame(answer, [201, { ID }]);
      t.hasStrict(holder, { immutable: true, [field]: { data: sent.Data } });
      const { Version } = await get<Versioned>(`/${kind}s/a_b`);
      const Spec = kind === 'config' ? sent : { Name: 'a_b', Labels: { a: 'b' } };
      t.strictSame(
        await get(`/${kind}s`),
        [{ ID, Version, CreatedAt: createdAt, UpdatedAt: createdAt, Spec }],
        'only the content of a config is shown',
      );
      t.strictSame(await call(`POST /${kind}s/create`, sent), refusal(409, `${kind} a_b already exists`));

      const update = (body: object) => call(`POST /${kind}s/${ID}/update?version=${Version.Index}`, body);
      const onlyLabels = refusal(400, `only updates to Labels are allowed: give the changed ${kind} a new name`);
      t.strictSame(
        [await update({ ...sent, Name: 'other' }), await update({ ...sent, Data: btoa('other') })],
        [onlyLabels, onlyLabels],
      );
      cluster.intercept = ({ verb, ref }) =>
        ['create', 'update'].includes(verb) && Promise.reject(forbidden(ref, '', 'no rights'));
      t.strictSame(await update(sent), [200, {}], 'the same again needs no write');
      t.equal((await call(`POST /${kind}s/create`, { Name: 'other' }))[0], 403);
      cluster.intercept = () => undefined;
      t.strictSame(await update({ Name: 'a_b', Labels: { c: 'd' } }), [200, {}]);
      t.strictSame((await get<Versioned>(`/${kind}s/a_b`)).Spec, { ...Spec, Labels: { c: 'd' } });
      t.strictSame(await update(sent), refusal(409, 'update out of sequence'));

      t.strictSame(await call(`DELETE /${kind}s/a_b`), [204, '']);
      t.strictSame(
        (await objects(type as typeof secrets)).map(({ metadata }) => metadata.name),
        ['foreign'],
      );
      t.strictSame(await call(`GET /${kind}s/a_b`), refusal(404, `${kind} a_b not found`));
    },
  );
}

await t.test(
  'the Swarm API lists created networks as overlay networks, alongside the predefined network `host`',
  async (t) => {
    const { call, get, filter, objects } = await startEngine(t);
    const sent = { Name: 'back', Internal: true, IPAM: { Config: null }, Options: {} };
    const answer = await call('POST /networks/create', sent);
    const [Id] = (await objects(configMaps)).map(dockerId);
    t.strictSame(answer, [201, { Id }]);
    t.strictSame(await get('/networks'), [
      { Name: 'host', Id: 'host', Scope: 'swarm', Driver: 'host' },
      { ...sent, Id, Created: createdAt, Scope: 'swarm', Driver: 'overlay' },
    ]);
    const cases = [
      [{ driver: ['overlay'] }, ['back']],
      [{ name: ['ho'], scope: ['swarm'] }, ['host']],
      [{ scope: ['local'] }, []],
    ] as const;
    for (const [filters, names] of cases)
      t.strictSame(
        (await filter<{ Name: string }>('/networks', filters)).map(({ Name }) => Name),
        names,
      );
    t.strictSame(await call('POST /networks/create', { Name: 'host' }), refusal(409, 'network host already exists'));
    t.strictSame(
      await call('DELETE /networks/host'),
      refusal(403, 'host is a pre-defined network and cannot be changed'),
    );
    t.equal((await call('POST /networks/create', { Name: 'front', Driver: 'overlay', IPAM: { Config: [] } }))[0], 201);
    t.equal((await call('POST /configs/create', { Name: 'host' }))[0], 201);
    t.hasStrict(await get('/configs/host'), { Spec: { Data: '' } });
  },
);

await t.test(
  'the Swarm API rejects networks, secrets and configs with a custom driver, a subnet or encryption',
  async (t) => {
    const { call } = await startEngine(t);
    const cases = [
      ['network', { Driver: 'bridge' }, 'a driver other than the default'],
      ['network', { IPAM: { Config: [{ Subnet: '10.0.0.0/24' }] } }, 'a custom subnet'],
      ['network', { Options: { encrypted: '' } }, 'encryption'],
      ['secret', { Driver: 'overlay' }, 'a driver other than the default'],
      ['config', { Templating: { Name: 'golang' } }, 'a template driver'],
    ] as const;
    for (const [kind, fields, what] of cases)
      t.strictSame(
        await call(`POST /${kind}s/create`, { Name: 'a', ...fields }),
        refusal(400, `a ${kind} with ${what} is not supported`),
      );
  },
);

await t.test(
  "the Swarm API refuses to delete a secret, config or network that a service's desired or running spec uses",
  async (t) => {
    const { call, stored, setStatus } = await startEngine(t);
    for (const path of ['secrets', 'configs', 'networks'])
      for (const Name of ['used', 'also', 'spare']) await call(`POST /${path}/create`, { Name });
    const container = { Image: 'i', Secrets: ['also', 'used'].map((Name) => ({ SecretName: Name, File: { Name } })) };
    await call('POST /services/create', {
      Name: 'web',
      TaskTemplate: { ContainerSpec: container, Networks: [{ Target: 'also' }, { Target: 'used' }] },
    });
    await call('POST /services/create', serviceSpec('db'));
    await setStatus('web', {
      currentSpec: spec({ files: [{ kind: 'ConfigMap', name: 'config.used', key: 'data', target: '/a' }] }),
    });
    await setStatus('db', { currentSpec: spec() });
    const id = dockerId(await stored('web'));
    for (const kind of ['secret', 'config', 'network']) {
      t.strictSame(await call(`DELETE /${kind}s/used`), refusal(400, `${kind} used is in use by service ${id}`));
      t.strictSame(await call(`DELETE /${kind}s/spare`), [204, '']);
    }
  },
);

await t.test("draining a node deletes the pods of Swarm's tasks on it, and no others", async (t) => {
  const { api, call, get } = await startEngine(t);
  await api.resource(nodes).create(node('n1', manager));
  await call('POST /services/create', serviceSpec('web'));
  const [{ namespace = '' } = {}] = (await api.resource(stackServices).list()).items.map(({ metadata }) => metadata);
  const placed = [
    ['task', 'web', 'n1'],
    ['elsewhere', 'web', 'n2'],
    ['of-compose', 'db', 'n1'],
  ] as const;
  for (const [name, service, nodeName] of placed) {
    const metadata = { namespace, name, labels: { [serviceLabel]: service } };
    const spec = { nodeName, terminationGracePeriodSeconds: 0, containers: [{ name: 'main', image: 'web' }] };
    await api.resource(pods).create({ apiVersion: 'v1', kind: 'Pod', metadata, spec });
  }
  const { Version, Spec } = await get<Versioned>('/nodes/n1');
  await call(`POST /nodes/n1/update?version=${Version.Index}`, { ...Spec, Availability: 'drain' });
  t.strictSame((await api.resource(pods).list()).items.map(({ metadata }) => metadata.name).sort(), [
    'elsewhere',
    'of-compose',
  ]);
});
