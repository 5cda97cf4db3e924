/** A local cluster that stops gives each pod its preStop hook and its grace period, unless the user cuts that short. */
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { type Cluster, longTimeouts, smallCluster, startCluster } from '../support/cluster.ts';
import { missingTools } from '../support/tools.ts';
import { until } from '../support/until.ts';
import { postgresMissing, postgresStatefulSet, psqlArgs, writePostgresArchive } from '../workloads/postgres.ts';

const skip = missingTools('kubectl');

/**
 * A pod that notes in the file `marks` how it is stopped. After SIGTERM it keeps running until the file `release` exists, so the
 * test decides how long it takes.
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

/** The files of `slowPod`. */
function slowPodFiles(cluster: Cluster) {
  const [marks, release] = [join(cluster.directory, 'marks'), join(cluster.directory, 'release')];
  const read = (): string[] => (existsSync(marks) ? readFileSync(marks, 'utf8').trim().split('\n') : []);
  const untilNoted = (mark: string): Promise<void> => until(`the pod notes ${mark}`, () => read().includes(mark));
  return {
    read,
    untilNoted,
    /** Lets the pod exit, but only after it has outlasted every time limit of the components. */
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

void t.test('the default cluster', { skip: skip || postgresMissing }, async (t) => {
  const cluster = await startCluster(t, { isDefault: true });
  const slow = slowPodFiles(cluster);
  const sql = (text: string) => cluster.kubectl(...psqlArgs('db-0', text));
  await cluster.flotilla('image', 'load', await writePostgresArchive(cluster.directory));
  const database = postgresStatefulSet('db') as { spec: { template: { spec: { containers: object[] } } } };
  const [postgres = {}] = database.spec.template.spec.containers;
  // An idle PostgreSQL stops within a moment. This hook stands for the checkpoint of a busy one.
  const hook = ['psql', '--command', "select pg_sleep(2); insert into notes values ('from preStop')"];
  Object.assign(postgres, { lifecycle: { preStop: { exec: { command: hook } } } });
  await slow.restart(() => create(cluster, database, slowPod(cluster)));
  await cluster.kubectl('rollout', 'status', 'statefulset/db');
  await sql('create table notes (note text)');

  await t.test('`down` runs preStop, shows the pod that it waits for, and PostgreSQL shuts down cleanly', async (t) => {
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
    await until('PostgreSQL answers again', async () => (await sql('select 1')).code === 0);
    t.equal((await sql('select note from notes')).stdout, 'from preStop\n');
    const { stdout: log } = await cluster.kubectl('logs', 'db-0');
    t.match(log, /database system was shut down at/);
    t.notMatch(log, /not properly shut down|was interrupted/);
    await cluster.kubectl('delete', 'statefulset', 'db', '--cascade=foreground');
  });

  await t.test('`down --timeout` kills the pod that is still running, and names it', async (t) => {
    t.match(await cluster.flotilla('down', '--timeout', '2s'), { code: 0, stdout: killedLine });
    t.notOk(slow.read().includes('flushed'));
    await slow.restart(cluster.start);
  });

  await t.test('Ctrl-C waits for the pod, and a second Ctrl-C kills and names it', async (t) => {
    const before = cluster.printed().length;
    t.equal(await cluster.stop(), 0);
    await until('the last line is printed', () => killedLine.test(cluster.printed().slice(before)));
    t.match(cluster.printed().slice(before), waitingLine);
  });
});

void t.test(
  'a cluster of separate processes with the process runtime',
  { skip: fullSizeOnly.skip || skip },
  async (t) => {
    const cluster = await startCluster(t, { ...smallCluster, ...longTimeouts, processes: 'separate' });
    const slow = slowPodFiles(cluster);
    await slow.restart(() => create(cluster, slowPod(cluster, 'node-1')));

    await t.test("`node stop` waits for the node's pods", async (t) => {
      const [stop] = await Promise.all([cluster.flotilla('node', 'stop', 'node-1'), slow.releaseLate()]);
      t.match(stop, { code: 0, stdout: /node node-1 is stopped/ });
      t.same(slow.read(), graceful);
      await slow.restart(() => cluster.flotilla('node', 'start', 'node-1'));
    });

    await t.test(
      'the pod keeps its time when a service manager signals every process, and then signals again',
      async (t) => {
        const { pid, processes } = cluster.running();
        for (const one of [...processes, { pid }]) if (one.pid !== undefined) process.kill(one.pid, 'SIGTERM');
        await until('`up` waits for the pod', () => cluster.printed().includes('press Ctrl-C again'));
        process.kill(pid, 'SIGHUP');
        await slow.releaseLate();
        await until('`up` has ended', () => !existsSync(`/proc/${pid}`));
        t.same(slow.read(), graceful);
      },
    );
  },
);
