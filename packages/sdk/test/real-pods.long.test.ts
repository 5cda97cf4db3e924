/**
 * Tests `startCluster({ pods: 'real' })`: pods run real processes, and no state directory remains after the cluster
 * stops.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, readdirSync, rmSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import type { startCluster as StartCluster } from '@flotilla/sdk/cluster';
import t from 'tap';

const entryPoint = fileURLToPath(new URL('../../cli/dist/bundle/cluster.cjs', import.meta.url));
const { startCluster } = createRequire(import.meta.url)(entryPoint) as { readonly startCluster: typeof StartCluster };

const temporary = mkdtempSync(join(tmpdir(), 'real-pods-'));
process.env['TMPDIR'] = temporary;
t.teardown(() => rmSync(temporary, { recursive: true, force: true }));
const stateDirectories = (): readonly string[] =>
  readdirSync(temporary).filter((name) => /^flotilla-\w{6}$/.test(name));

/**
 * Returns the content of /proc/PID/status for the test cluster's supervisor process. It assumes that only one cluster
 * is running.
 */
function readSupervisorStatus(): string {
  const base = join(temporary, stateDirectories()[0] ?? '');
  const name = readdirSync(base).find((entry) => entry.startsWith('test-')) ?? '';
  const { pid } = JSON.parse(readFileSync(join(base, name, 'running.json'), 'utf8')) as { readonly pid: number };
  return readFileSync(`/proc/${pid}/status`, 'utf8');
}

const container = (name: string, program: string): object => ({
  name,
  image: '127.0.0.1:1/node',
  command: ['node', '-e', program],
});

function job(name: string, program: string, initContainers: readonly object[] = []): object {
  const spec = { restartPolicy: 'Never', initContainers, containers: [container(name, program)] };
  return { apiVersion: 'batch/v1', kind: 'Job', metadata: { name }, spec: { backoffLimit: 0, template: { spec } } };
}

t.test(
  'startCluster with real pods runs Jobs, and ready() rejects with the container log when a Job fails',
  async (t) => {
    const umask = process.umask(0o077);
    const cluster = await startCluster({ pods: 'real', imageFallback: true }).finally(() => process.umask(umask));
    t.teardown(() => cluster.close());
    t.match(readSupervisorStatus(), /^Umask:\s+0022$/m, "the cluster does not have the test's umask");
    const place = await cluster.namespace();
    const patient = { timeoutMs: 300_000 };
    await place.apply(job('good', 'console.log(6 * 7)'), job('bad', 'console.log(6 * 9); process.exitCode = 1'));
    await place.apply(job('two', 'console.log(2)', [container('first', 'console.log(1)')]));
    await place.ready('job/good', 'job/two', patient);
    await t.rejects(place.ready('job/bad', patient), { message: /will not be ready[^]*bad-\w+: 54/ });
    t.match(await place.report(), /good-\w+: 42/);
    t.match(await place.report(), /two-\w+[/]first: 1\n +two-\w+[/]two: 2/, 'each container of a pod has its log');
    await t.rejects(cluster.snapshot(), { code: 'NOT_SUPPORTED' });
    t.equal(stateDirectories().length, 1);
    await cluster.close();
    t.same(stateDirectories(), []);
  },
);

t.test(
  'a program that never closes its real-pod test cluster still exits, and the cluster stops with it',
  async (t) => {
    const program = `require(${JSON.stringify(entryPoint)}).startCluster({ pods: 'real' }).then(() => console.error('started'))`;
    const child = spawn(process.execPath, ['-e', program], { stdio: ['ignore', 'ignore', 'pipe'] });
    // The cluster's process inherits the child's stderr pipe, so the pipe closes only after both processes have exited.
    const [printed, exit] = await Promise.all([text(child.stderr), once(child, 'exit')]);
    t.match(printed, /started/);
    t.same(exit, [0, null]);
    t.same(stateDirectories(), []);
  },
);

t.test('startCluster rejects invalid options with the reason, and leaves no state directory behind', async (t) => {
  await t.rejects(startCluster({ pods: 'real', nodes: 1000 }), { code: 'CONFIG_INVALID', message: /kubelets/ });
  await t.rejects(startCluster({ pods: 'other' as 'real' }), { code: 'INVALID_OPTIONS' });
  t.same(stateDirectories(), []);
});
