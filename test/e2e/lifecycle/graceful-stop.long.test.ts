/**
 * Tests that stopping a local cluster runs each pod's preStop hook and honors its grace period, unless the user cuts
 * the wait short.
 */
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { type Cluster, longTimeouts, smallCluster, startCluster } from '../../support/cluster.ts';
import { missingTools } from '../../support/tools.ts';
import { postgresMissing, postgresStatefulSet, psqlArgs, writePostgresArchive } from '../workloads/postgres.ts';

const skip = missingTools('kubectl');

/**
 * Returns a pod that logs each stage of its shutdown to the file `marks`. After SIGTERM it keeps running until the file
 * `release` exists, so that the test controls how long the shutdown takes.
 */
function slowPod({ directory }: Cluster, nodeName?: string): object {
  const note = (text: string): string => `echo ${text} >>${directory}/marks`;
  const onTerm = `${note('term')}; until [ -e ${directory}/release ]; do sleep 0.1; done; ${note('flushed')}; exit`;
  const container = {
    name: 'main',
    image: 'none',
    command: ['sh', '-c', `trap '${onTerm}' TERM; ${note('start')}; sleep 9999 & wait`],
    lifecycle: { preStop: { exec: { command: ['sh', '-c', note('preStop')] } } },
    volumeMounts: [{ name: 'marks', mountPath: directory }],
  };
  const volumes = [{ name: 'marks', hostPath: { path: directory } }];
  const spec = { nodeName, terminationGracePeriodSeconds: 3600, containers: [container], volumes };
  return { apiVersion: 'v1', kind: 'Pod', metadata: { name: 'slow' }, spec };
}

async function create(cluster: Cluster, ...items: readonly object[]): Promise<void> {
  const file = join(cluster.directory, 'objects.json');
  writeFileSync(file, JSON.stringify({ apiVersion: 'v1', kind: 'List', items }));
  const { code, stderr } = await cluster.kubectl('create', '-f', file);
  if (code !== 0) throw new Error(stderr);
}

/** Returns helpers that read and control the `marks` and `release` files of `slowPod`. */
function slowPodFiles(cluster: Cluster) {
  const [marks, release] = [join(cluster.directory, 'marks'), join(cluster.directory, 'release')];
  const read = (): string[] => (existsSync(marks) ? readFileSync(marks, 'utf8').trim().split('\n') : []);
  const untilNoted = (mark: string): Promise<void> => until(`the pod notes ${mark}`, () => read().includes(mark));
  return {
    read,
    untilNoted,
    /**
     * Lets the pod exit 3.5 s after it received SIGTERM, which is longer than any shutdown timeout of the components.
     */
    async releaseLate(): Promise<void> {
      await untilNoted('term');
      const lateMs = performance.now() + 3_500;
      await until('the pod has taken its time', () => performance.now() > lateMs);
      writeFileSync(release, '');
    },
    async restart(start: () => Promise<unknown>): Promise<void> {
      for (const file of [marks, release]) rmSync(file, { force: true });
      await start();
      await untilNoted('start');
    },
  };
}

const graceful = ['start', 'preStop', 'term', 'flushed'];
const waitingLine = /waiting for 1 pod to exit: default\/slow \(up to 3600 s\)\n/;
const killedLine = /killed 1 pod that had not exited: default\/slow\n/;

void t.test(
  'stopping the default cluster shuts its pods down gracefully',
  { skip: skip || postgresMissing },
  async (t) => {
    const cluster = await startCluster(t, { isDefault: true });
    const slow = slowPodFiles(cluster);
    const sql = (text: string) => cluster.kubectl(...psqlArgs('db-0', text));
    await cluster.flotilla('image', 'load', await writePostgresArchive(cluster.directory));
    const database = postgresStatefulSet('db') as { spec: { template: { spec: { containers: object[] } } } };
    const [postgres = {}] = database.spec.template.spec.containers;
    // An idle PostgreSQL stops almost immediately, so this slow preStop hook simulates the shutdown checkpoint of a busy
    // one.
    const hook = ['psql', '--command', "select pg_sleep(2); insert into notes values ('from preStop')"];
    Object.assign(postgres, { lifecycle: { preStop: { exec: { command: hook } } } });
    await slow.restart(() => create(cluster, database, slowPod(cluster)));
    await cluster.kubectl('rollout', 'status', 'statefulset/db');
    await sql('create table notes (note text)');

    await t.test(
      '`flotilla down` runs preStop hooks, shows which pod it is waiting for, and lets PostgreSQL shut down cleanly',
      async (t) => {
        const [down] = await Promise.all([cluster.flotilla('down'), slow.releaseLate()]);
        t.match(down, { code: 0, stdout: /waiting for .*default\/slow \(up to 3600 s\)[^]*cluster single is down\n$/ });
        t.notMatch(down.stdout, /killed/);
        t.same(slow.read(), graceful);

        await slow.restart(cluster.start);
        await cluster.kubectl(
          'wait',
          'pod/db-0',
          '--for=jsonpath={.status.containerStatuses[0].restartCount}=1',
          '--timeout=10m',
        );
        await until('PostgreSQL answers again', async () => (await sql('select 1')).code, { equals: 0 });
        t.equal((await sql('select note from notes')).stdout, 'from preStop\n');
        const { stdout: log } = await cluster.kubectl('logs', 'db-0');
        t.match(log, /database system was shut down at/);
        t.notMatch(log, /not properly shut down|was interrupted/);
        await cluster.kubectl('delete', 'statefulset', 'db', '--cascade=foreground');
      },
    );

    await t.test(
      '`flotilla down --timeout` kills a pod that is still running at the timeout, and prints its name',
      async (t) => {
        t.match(await cluster.flotilla('down', '--timeout', '2s'), { code: 0, stdout: killedLine });
        t.notOk(slow.read().includes('flushed'));
        await slow.restart(cluster.start);
      },
    );

    await t.test(
      'Ctrl-C makes `flotilla up` wait for a pod to exit, and a second Ctrl-C kills the pod and prints its name',
      async (t) => {
        const before = cluster.printed().length;
        t.equal(await cluster.stop(), 0);
        await until('the last line is printed', () => killedLine.test(cluster.printed().slice(before)));
        t.match(cluster.printed().slice(before), waitingLine);
      },
    );
  },
);

void t.test(
  'a cluster with separate component processes and the process runtime shuts its pods down gracefully',
  { skip: fullSizeOnly.skip || skip },
  async (t) => {
    const cluster = await startCluster(t, { ...smallCluster, ...longTimeouts, processes: 'separate' });
    const slow = slowPodFiles(cluster);
    await slow.restart(() => create(cluster, slowPod(cluster, 'node-1')));

    await t.test("`flotilla node stop` waits for the node's pods to exit gracefully", async (t) => {
      const [stop] = await Promise.all([cluster.flotilla('node', 'stop', 'node-1'), slow.releaseLate()]);
      t.match(stop, { code: 0, stdout: /node node-1 is stopped/ });
      t.same(slow.read(), graceful);
      await slow.restart(() => cluster.flotilla('node', 'start', 'node-1'));
    });

    await t.test(
      'a pod keeps its grace period when a service manager sends SIGTERM to every cluster process, followed by SIGHUP',
      async (t) => {
        const { pid, processes } = cluster.running();
        for (const one of [...processes, { pid }]) if (one.pid !== undefined) process.kill(one.pid, 'SIGTERM');
        await until('`up` waits for the pod', () => cluster.printed(), { includes: 'press Ctrl-C again' });
        process.kill(pid, 'SIGHUP');
        await slow.releaseLate();
        await until('`up` has ended', () => !existsSync(`/proc/${pid}`));
        t.same(slow.read(), graceful);
      },
    );
  },
);
