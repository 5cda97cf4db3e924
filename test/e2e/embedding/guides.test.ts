/**
 * Checks that the code listings in `docs/guides/` match the repository's example files, and that the examples behave as
 * the guides describe.
 */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { until } from '@flotilla/base/test/support/until';
import { configMaps, pods, serviceAccounts } from 'flotilla/client';
import { startCluster } from 'flotilla/cluster';
import t, { type Test } from 'tap';
import { parse } from 'yaml';
import { runCommand } from '../../support/cluster.ts';
import { repository } from './installed-package.ts';

/** In these guides, every listing is a file of `examples/`. */
const showOnlyFiles = [
  'add-a-kind.md',
  'grpc-clients.md',
  'write-a-controller.md',
  'write-a-scheduler-plugin.md',
  'write-an-operator.md',
];

t.test('the code listings in the guides match their source files', (t) => {
  const guides = join(repository, 'docs/guides');
  const read = (path: string): string => readFileSync(join(guides, path), 'utf8');
  for (const name of readdirSync(guides)) {
    const guide = read(name);
    const shown = [...guide.matchAll(/\]\((?!\S*\.md\b|#|https:)(\S+)\):\n\n```\w+\n([^]*?)```/g)];
    if (showOnlyFiles.includes(name))
      t.equal(shown.length, guide.match(/```(js|ts|yaml|json|dockerfile)/g)?.length ?? 0, name);
    for (const [, path = '', code] of shown) t.equal(code, read(path), path);
  }
  t.end();
});

t.test('the example code of the guides works against a cluster', async (t) => {
  const cluster = await startCluster();
  t.teardown(() => cluster.close());
  const directory = mkdtempSync(join(tmpdir(), 'flotilla-guides-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const saved = (name: string, text: string): string => {
    writeFileSync(join(directory, name), text);
    return join(directory, name);
  };
  const options = { cwd: repository, env: { ...process.env, KUBECONFIG: saved('kubeconfig', cluster.kubeconfig) } };
  const flotilla = async (...args: readonly string[]): Promise<string> =>
    (await promisify(execFile)(process.execPath, ['packages/cli/bin/flotilla.js', ...args], options)).stdout;
  const compileExample = async (t: Test, name: string): Promise<string> => {
    const project = join(directory, name);
    cpSync(join(repository, 'examples', name), project, { recursive: true });
    mkdirSync(join(project, 'node_modules'));
    symlinkSync(repository, join(project, 'node_modules/flotilla'));
    symlinkSync(join(repository, 'node_modules/@types'), join(project, 'node_modules/@types'));
    saved(`${name}/package.json`, '{ "type": "module" }');
    t.match(await runCommand(join(repository, 'node_modules/.bin/tsc'), ['-p', project]), { code: 0, stdout: /^$/ });
    return project;
  };
  const greet = (spec: object): Promise<string> => {
    const greeting = { apiVersion: 'example.com/v1', kind: 'Greeting', metadata: { name: 'first' }, spec };
    return flotilla('apply', '-f', saved('greeting.json', JSON.stringify(greeting)));
  };

  await t.test('the example Greeting CRD is served, validates its objects and has its printer column', async (t) => {
    await cluster.apply(join(repository, 'examples/controller/greeting-kind.yaml'));
    await t.rejects(greet({}), { message: /spec\.to: Required value/ });
    await greet({ to: 'Ada' });
    t.match(await flotilla('get', 'greetings'), /^NAME +TO\nfirst +Ada/);
    await t.rejects(cluster.ready('greeting/first', { timeoutMs: 0 }), /no controller has given it/);
  });

  await t.test(
    'the example operator compiles in strict mode, and passes its test with a fenced election',
    async (t) => {
      const cwd = await compileExample(t, 'operator');
      const { code, stdout, stderr } = await runCommand(process.execPath, ['operator.test.js'], { cwd });
      t.equal(code, 0, 'the test passes', { stdout, stderr });
      t.match(stderr, '"leading"');
      t.notMatch(stderr, 'plain Lease');
    },
  );

  await t.test('the example operator with webhooks compiles in strict mode, and passes its test', async (t) => {
    const cwd = await compileExample(t, 'webhooks');
    const { code, stdout, stderr } = await runCommand(process.execPath, ['operator.test.js'], { cwd });
    t.equal(code, 0, 'the test passes', { stdout, stderr });
    t.notMatch(stderr, 'plain Lease');
  });

  await t.test("the README's controller repairs an edited ConfigMap", async (t) => {
    const namespace = await cluster.namespace();
    await namespace.apply(join(repository, 'examples/web.yaml'));
    const controller = spawn(process.execPath, ['examples/image-lister.mjs'], { ...options, stdio: 'ignore' });
    const ended = once(controller, 'exit');
    t.teardown(async () => {
      controller.kill();
      await ended;
      await namespace.delete();
    });
    await namespace.ready('configmap/web-images');
    const maps = cluster.client.resource(configMaps);
    const original = await maps.get({ namespace: namespace.name, name: 'web-images' });
    await maps.update({ ...original, data: { images: 'edited' } });
    await until(async () => (await maps.get(original.metadata)).data?.['images'] === original.data?.['images']);
  });

  await t.test(
    'the example scheduler plugin compiles in strict mode, and keeps a second pod out of an occupied rack',
    async (t) => {
      const spec = { containers: [{ name: 'main', image: 'example' }] };
      const items = ['a', 'b'].map((name) => ({
        apiVersion: 'v1',
        kind: 'Pod',
        metadata: { name, labels: { spread: 'racks' } },
        spec,
      }));
      const pods = saved('pods.json', JSON.stringify({ kind: 'List', items }));
      const project = await compileExample(t, 'scheduler-plugin');
      const said = await flotilla('simulate', '--scheduler-config', join(project, 'scheduler.yaml'), '-f', pods);
      t.match(said, /in a rack that is taken[^]*1 of 2 would wait/);
    },
  );

  await t.test(
    'a second scheduler runs with its own leader election, and `flotilla why` explains why that scheduler cannot schedule a pod',
    async (t) => {
      const { client } = cluster;
      const at = { namespace: 'default', name: 'second' };
      const spec = { schedulerName: 'second-scheduler', containers: [{ name: 'main', image: 'example' }] };
      const huge = {
        ...spec,
        containers: [{ name: 'main', image: 'example', resources: { requests: { cpu: '9000' } } }],
      };
      const bindings = ['second-scheduler', 'system:kube-scheduler', 'system:volume-scheduler'].map((name, i) => ({
        apiVersion: 'rbac.authorization.k8s.io/v1',
        kind: 'ClusterRoleBinding',
        metadata: { name: `second-${i}` },
        roleRef: { apiGroup: 'rbac.authorization.k8s.io', kind: 'ClusterRole', name },
        subjects: [{ kind: 'ServiceAccount', ...at }],
      }));
      await cluster.apply(
        join(repository, 'examples/scheduler-plugin/second-scheduler-role.yaml'),
        ...bindings,
        { apiVersion: 'v1', kind: 'ServiceAccount', metadata: at },
        { apiVersion: 'v1', kind: 'Pod', metadata: at, spec },
        { apiVersion: 'v1', kind: 'Pod', metadata: { name: 'huge' }, spec: huge },
      );
      const request = { apiVersion: 'authentication.k8s.io/v1', kind: 'TokenRequest', metadata: at, spec: {} };
      const { status } = (await client.resource(serviceAccounts).subresource('token').create(at, request)) as {
        readonly status?: { readonly token: string };
      };
      const admin = parse(cluster.kubeconfig) as { readonly users: readonly { readonly name: string }[] };
      const kubeconfig = { ...admin, users: admin.users.map(({ name }) => ({ name, user: { token: status?.token } })) };
      const config = 'examples/scheduler-plugin/second-scheduler.yaml';
      const flags = ['--config', config, '--kubeconfig', saved('second', JSON.stringify(kubeconfig))];
      const scheduler = spawn(process.execPath, ['packages/cli/bin/flotilla.js', 'scheduler', ...flags], {
        cwd: repository,
        stdio: 'ignore',
      });
      const ended = once(scheduler, 'exit');
      t.teardown(() => {
        scheduler.kill();
        return ended;
      });
      await until('one pod has a node, and the other one is told why not', async () => {
        const [small, large] = await Promise.all(
          [at, { ...at, name: 'huge' }].map((one) => client.resource(pods).get(one)),
        );
        return small?.spec.nodeName !== undefined && large?.status?.conditions?.[0]?.reason === 'Unschedulable';
      });
      t.match(
        await flotilla('why', 'huge', '--scheduler-config', config),
        /^default\/huge has no node yet: 0\/\d+ nodes are available: .*\n\nNODE +REFUSED BY +REASON\n\S+ +NodeResourcesFit +Insufficient cpu \(short by \w+ cpu\)/,
      );
    },
  );
});
