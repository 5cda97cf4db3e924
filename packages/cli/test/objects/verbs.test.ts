/** Tests that `flotilla get`, `apply`, `delete` and `logs` select, change and print objects as kubectl does. */
import { failure, flotilla, output, rows } from '../support/flotilla.ts';
import { configMaps, pods } from '@flotilla/api';
import t from 'tap';
import { parse } from 'yaml';
import { type Sent, type TestApi, buildListObject, pod, refuse, serveApi, workload } from '../support/api.ts';
import { write } from '../support/home.ts';

const map = (name: string, metadata: object = {}, data: object = {}) => ({
  apiVersion: 'v1',
  kind: 'ConfigMap',
  metadata: { name, ...metadata },
  data,
});
const writes = ({ requests }: TestApi): readonly Sent[] => requests.splice(0).filter(({ method }) => method !== 'GET');

void t.test(
  'flotilla get selects objects by type, category, name and label selector, and rejects invalid combinations',
  async (t) => {
    const api = await serveApi(t, { namespace: 'shop' });
    await api.put(
      map('a', { labels: { app: 'web' } }),
      map('b'),
      map('a', { namespace: 'shop' }),
      pod('a'),
      workload('Deployment', 'web'),
      { kind: 'Node', metadata: { name: 'n' } },
    );
    const cases = {
      cm: 'configmap/a',
      'cm -n=default': 'configmap/a configmap/b',
      'cm -A': 'configmap/a configmap/a configmap/b',
      'cm -n default -l=app=web': 'configmap/a',
      'cm b a -n default': 'configmap/a configmap/b',
      'cm,po,pods a -n default': 'configmap/a pod/a',
      'deploy/web cm/b -n default': 'configmap/b deployment.apps/web',
      'all -n default': 'deployment.apps/web pod/a',
      'node n -A': 'node/n',
      secrets: '',
    };
    for (const [words, expected] of Object.entries(cases))
      t.equal((await output(`get ${words} -o name`)).trim().split('\n').sort().join(' '), expected, words);
    t.equal(await output(['get', 'cm', '-n', '', '-o=name']), 'configmap/a\n', "an empty namespace is the context's");
    const refused = {
      'cm/': '"" is not a valid name',
      'cm/..': '".." is not a valid name',
      'cm a -l x': 'give names or a selector, not both',
      'cm a -A': 'a name needs a single namespace: leave out --all-namespaces or the name',
      'cm/a b': '"b": write TYPE NAME…, or TYPE/NAME for each object',
      'cm/a/b': '"cm/a/b": write TYPE NAME…, or TYPE/NAME for each object',
      'cm .a.': 'configmaps ".a." not found',
    };
    for (const [words, message] of Object.entries(refused)) t.equal(await failure(`get ${words}`), message);
  },
);

void t.test(
  'get -o yaml and -o json print a single named object by itself and other results as a List, without managedFields',
  async (t) => {
    const api = await serveApi(t);
    const long = 'word '.repeat(30).trim();
    await api.put(map('a', {}, { on: 'yes', long }));
    const one = await output('get cm a -o yaml');
    t.match(
      one,
      new RegExp(
        `^apiVersion: v1\nkind: ConfigMap\n(?![^]*managedFields)(?=[^]*"on": "yes"\n)(?=[^]*long: ${long}\n)[^]*\\S\n$`,
      ),
    );
    const list = { apiVersion: 'v1', kind: 'List', items: [parse(one) as unknown] };
    t.strictSame(JSON.parse(await output('get cm -o json')), list);
    t.strictSame(JSON.parse((await flotilla('get cm a absent -o json')).stdout), list);
    api.routes.set('/api/v1/namespaces/default/secrets', { apiVersion: 'v1', items: [{ metadata: { name: 's' } }] });
    t.match(await output('get secrets -o json'), /^{\n {4}"apiVersion"[^]*"apiVersion": "v1",\s+"kind": "Secret"/);
    t.strictSame(await flotilla('get cm x x -o json'), {
      code: 1,
      stdout: '',
      stderr: 'flotilla: configmaps "x" not found\n',
    });
    t.strictSame(await flotilla('get cm x a y'), {
      code: 1,
      stdout: 'NAME\na\n',
      stderr: 'flotilla: configmaps "x" not found\nconfigmaps "y" not found\n',
    });
  },
);

void t.test(
  'flotilla get prints the table columns that the API server defines, and a note if no objects are found',
  async (t) => {
    const api = await serveApi(t);
    const table = {
      kind: 'Table',
      columnDefinitions: [
        { name: 'Name', format: 'name' },
        { name: 'Restarts' },
        { name: 'Ready', priority: 0 },
        { name: 'Node', priority: 1 },
      ],
      rows: [
        { cells: ['web', 0, true, 'n1'], object: { metadata: { namespace: 'shop' } } },
        { cells: ['db', 1, null] },
      ],
    };
    for (const path of ['namespaces/default/pods', 'pods', 'nodes'])
      api.routes.set(
        `/api/v1/${path}`,
        ({ headers }: Sent) => headers.accept?.startsWith('application/json;as=Table;') && table,
      );
    await api.put(map('a'));
    t.equal(await output('get po'), 'NAME   RESTARTS   READY\nweb    0          true\ndb     1\n');
    t.strictSame(rows(await output('get po -A -o wide')).slice(0, 2), [
      'NAMESPACE | NAME | RESTARTS | READY | NODE',
      'shop | web | 0 | true | n1',
    ]);
    t.match(await output('get nodes -A'), /^NAME /);
    t.strictSame(rows(await output('get po,secrets,cm')), [
      'NAME | RESTARTS | READY',
      'pod/web | 0 | true',
      'pod/db | 1',
      '',
      'NAME',
      'configmap/a',
    ]);
    const notes = {
      secrets: 'No resources found in default namespace.\n',
      'secrets -A': 'No resources found\n',
      'secrets,pv': 'No resources found\n',
      'secrets -o name': '',
      cm: '',
    };
    for (const [words, note] of Object.entries(notes))
      t.hasStrict(await flotilla(`get ${words}`), { code: 0, stderr: note }, words);
  },
);

void t.test('flotilla apply reports each object as created, configured or unchanged', async (t) => {
  const api = await serveApi(t);
  const files = `-f ${write('a.json', map('a', {}, { key: '1' }))} -f ${write('web.json', { ...workload('Deployment', 'web'), metadata: { name: 'web', namespace: 'own' } })} -n shop`;
  t.equal(await output(`apply ${files}`), 'configmap/a created\ndeployment.apps/web created\n');
  t.strictSame([await api.keys('ConfigMap'), await api.keys('Deployment')], [['shop/a'], ['own/web']]);
  write('a.json', map('a', {}, { key: '2' }));
  t.equal(await output(`apply ${files}`), 'configmap/a configured\ndeployment.apps/web unchanged\n');
  t.strictSame((await api.client.resource(configMaps).get({ namespace: 'shop', name: 'a' })).data, { key: '2' });
  const apply = ['application/apply-patch+yaml', { fieldManager: 'kubectl', force: 'true', fieldValidation: 'Strict' }];
  t.strictSame(
    writes(api).map(({ headers, query }) => [headers['content-type'], query]),
    [apply, apply, apply, apply],
  );
  t.match(await failure(`apply -f ${write('http:bad.json', map('Bad!'))}`), 'is invalid');
});

void t.test('flotilla apply reports an object as unchanged if only its status was updated concurrently', async (t) => {
  const api = await serveApi(t);
  const apply = `apply -f ${write('web.json', workload('Deployment', 'web'))}`;
  await output(apply);
  api.memory.intercept = async ({ verb, ref }) => {
    if (verb === 'patch' && !ref.subresource) await api.setStatus('Deployment', { name: 'web' }, { replicas: 1 });
  };
  t.equal(await output(apply), 'deployment.apps/web unchanged\n');
});

void t.test('flotilla apply removes what the file has dropped, and goes on after a rejected object', async (t) => {
  const api = await serveApi(t);
  await output(`apply -f ${write('a.json', map('a', {}, { kept: '1', dropped: '1' }))}`);
  const files = `-f ${write('bad.json', map('Bad!'))} -f ${write('a.json', map('a', {}, { kept: '1' }))}`;
  t.match(await failure(`apply ${files}`), /^ConfigMap Bad!: .* is invalid/);
  t.strictSame((await api.client.resource(configMaps).get({ namespace: 'default', name: 'a' })).data, { kept: '1' });
});

void t.test('flotilla apply reports many objects in their order, and the last version of an object wins', async (t) => {
  const api = await serveApi(t);
  const items = Array.from({ length: 40 }, (_, i) => map(`m${i >> 1}`, {}, { version: String(i) }));
  t.equal(
    await output(`apply -f ${write('many.json', { apiVersion: 'v1', kind: 'List', items })}`),
    items.map((_, i) => `configmap/m${i >> 1} ${i % 2 ? 'configured' : 'created'}\n`).join(''),
  );
  t.strictSame((await api.client.resource(configMaps).get({ namespace: 'default', name: 'm7' })).data, {
    version: '15',
  });
});

void t.test("flotilla delete uses background propagation, so that a Deployment's pods are not orphaned", async (t) => {
  const api = await serveApi(t);
  await api.put(workload('Deployment', 'web'));
  t.equal(await output('delete deploy web'), 'deployment.apps "web" deleted\n');
  t.strictSame(
    writes(api).map(({ method, headers, body }) => [method, headers['content-type'], body]),
    [['DELETE', 'application/json', { propagationPolicy: 'Background', kind: 'DeleteOptions', apiVersion: 'v1' }]],
  );
  t.strictSame(await api.keys('Deployment'), []);
});

void t.test(
  'flotilla delete removes exactly the objects selected by name, selector, file or --all, and rejects a mix of these',
  async (t) => {
    const api = await serveApi(t);
    await api.put(
      map('a'),
      map('b', { labels: { app: 'web' } }),
      map('c'),
      map('d'),
      map('e'),
      map('d', { namespace: 'shop' }),
      map('kept', { namespace: 'shop' }),
    );
    const file = write('d.json', map('d'));
    for (const words of [
      '',
      ' cm',
      ' --all',
      ' cm a --all',
      ' cm/a -l x',
      ' cm -l x --all',
      ` cm -f ${file}`,
      ` --all -f ${file}`,
    ])
      t.match(await failure(`delete${words}`), /^name the objects to delete in one way/, words);
    const steps = {
      'cm/a': 'a',
      'cm -l app=web': 'b',
      [`-f ${file}`]: 'd',
      [`-f ${write('own.json', map('d', { namespace: 'shop' }))}`]: 'd',
      'cm --all': 'c e',
    };
    for (const [words, names] of Object.entries(steps))
      t.equal(
        await output(`delete ${words}`),
        names
          .split(' ')
          .map((name) => `configmap "${name}" deleted\n`)
          .join(''),
        words,
      );
    t.equal(await output('delete cm --all'), 'No resources found\n');
    t.strictSame(await api.keys('ConfigMap'), ['shop/kept']);
  },
);

void t.test(
  'flotilla delete continues after a failure, and treats a missing object as an error only if it was named explicitly',
  async (t) => {
    const api = await serveApi(t);
    await api.put(map('a'));
    t.strictSame(await flotilla('delete cm x a y'), {
      code: 1,
      stdout: 'configmap "a" deleted\n',
      stderr: 'flotilla: configmaps "x" not found\nconfigmaps "y" not found\n',
    });
    t.equal(await failure(`delete -f ${write('x.json', map('x'))}`), 'configmaps "x" not found');
    t.equal(await output('delete cm x --ignore-not-found'), '');
    api.routes.set('GET /api/v1/namespaces/default/configmaps', buildListObject(map('gone'), map('guarded')));
    api.routes.set('/api/v1/namespaces/default/configmaps/guarded', refuse(403, 'Forbidden'));
    t.equal(await failure('delete cm --all'), 'Forbidden');
  },
);

function serveLogs({ routes }: TestApi, ...names: readonly string[]): void {
  for (const name of names)
    routes.set(
      `/api/v1/namespaces/default/pods/${name}/log`,
      ({ query }: Sent) => `${name} ${new URLSearchParams(query).toString()} é`,
    );
}

void t.test(
  'flotilla logs uses the container given by -c, or else the default-container annotation, or else the first container',
  async (t) => {
    const api = await serveApi(t);
    const spec = { containers: ['app', 'proxy'].map((name) => ({ name, image: name })) };
    await api.put(
      pod('one'),
      pod('two', { spec }),
      pod('marked', { spec, metadata: { annotations: { 'kubectl.kubernetes.io/default-container': 'proxy' } } }),
    );
    serveLogs(api, 'one', 'two', 'marked');
    const cases = [
      ['one --tail -1', 'one container=app é', ''],
      ['po/one -f -p --tail 5', 'one container=app&follow=true&previous=true&tailLines=5 é', ''],
      ['two', 'two container=app é', 'Defaulted container "app" out of: app, proxy\n'],
      ['two -c=proxy', 'two container=proxy é', ''],
      ['marked', 'marked container=proxy é', ''],
    ];
    for (const [words = '', stdout, stderr] of cases)
      t.strictSame(await flotilla(`logs ${words}`), { code: 0, stdout, stderr }, words);
    api.routes.set(
      '/api/v1/namespaces/default/pods/one/log',
      (_, response) => void response.write('part', () => response.destroy()),
    );
    t.match(await failure('logs one'), /^the log broke off: /);
  },
);

void t.test(
  'flotilla logs for a workload or a Service prefers a pod that is running and not terminating',
  async (t) => {
    const api = await serveApi(t);
    const metadata = { labels: { app: 'web' }, finalizers: ['example.com/hold'] };
    const status = { phase: 'Running' };
    const service = (name: string, selector?: object) => ({
      kind: 'Service',
      metadata: { name },
      spec: { selector, ports: [{ port: 80 }] },
    });
    await api.put(
      workload('Deployment', 'web'),
      service('web', { app: 'web' }),
      service('bare'),
      map('map'),
      pod('other', { status }),
      pod('a', { metadata }),
    );
    serveLogs(api, 'a', 'c');
    t.strictSame(await flotilla('logs svc/web'), { code: 0, stdout: 'a container=app é', stderr: '' });
    await api.put(pod('b', { metadata, status }), pod('c', { metadata, status }));
    await api.client.resource(pods).delete({ namespace: 'default', name: 'b' });
    t.strictSame(await flotilla('logs deploy/web'), {
      code: 0,
      stdout: 'c container=app é',
      stderr: 'Found 3 pods, using pod/c\n',
    });
    for (const target of ['svc/bare', 'cm/map']) t.equal(await failure(`logs ${target}`), `${target} has no pods`);
  },
);
