/**
 * The workload of the upgrade tests: a PostgreSQL server that continuously commits rows to its volume, web servers that
 * are slow to exit, and a pod without a controller. Each container appends its starts and stops to a file in a *ledger*
 * directory outside the cluster's state.
 */
import { chmodSync, mkdirSync, readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { until } from '@flotilla/base/test/support/until';
import type { Test } from 'tap';
import { type Kubectl, loadBalancer, webPort } from '../../e2e/machines/web-workload.ts';
import { eventually } from '../../e2e/machines/machines.ts';
import { postgresImageName, postgresStatefulSet, psqlArgs } from '../../e2e/workloads/postgres.ts';

/**
 * The database's start script, which logs whether it finds data and whether the last shutdown was clean. PostgreSQL
 * removes `postmaster.pid` only when it shuts down cleanly.
 */
const database = `if [ ! -e "$PGDATA/PG_VERSION" ]; then state='start without data'
elif [ -e "$PGDATA/postmaster.pid" ]; then state='start after a kill'
else state=start; fi
echo "$state" >>/ledger/$POD.postgres.log; exec /entrypoint`;

const writer = `trap exit INT TERM; while true; do
  id=$(cat /proc/sys/kernel/random/uuid)
  psql -q -h 127.0.0.1 -c "create table if not exists rows (id text); insert into rows values ('$id')" 2>/dev/null && echo $id >>/ledger/rows
  sleep 0.5
done`;

/**
 * The script of a web server that takes 12 s to exit, which is longer than a local cluster waits for a node's
 * heartbeat.
 */
const webServer = `trap 'sleep 12; echo exit >>/ledger/$POD.log; exit' INT TERM
[ -e /scratch/index.html ] && echo start >>/ledger/$POD.log || echo 'start without data' >>/ledger/$POD.log
echo $POD >/scratch/index.html; httpd -f -h /scratch -p 0.0.0.0:8080 & wait`;

const env = [{ name: 'POD', valueFrom: { fieldRef: { fieldPath: 'metadata.name' } } }];
const ledgerMount = { name: 'ledger', mountPath: '/ledger' };

function manifests(ledgerPath: string): readonly object[] {
  const ledger = { name: 'ledger', hostPath: { path: ledgerPath, type: 'Directory' } };
  const set = postgresStatefulSet('pg');
  const containers = [
    ...set.spec.template.spec.containers.map((server) => ({
      ...server,
      command: ['sh', '-c', database],
      env,
      volumeMounts: [...server.volumeMounts, ledgerMount],
    })),
    { name: 'writer', image: postgresImageName, command: ['sh', '-c', writer], volumeMounts: [ledgerMount] },
  ];
  const web = {
    name: 'web',
    image: postgresImageName,
    command: ['sh', '-c', webServer],
    env,
    lifecycle: { preStop: { exec: { command: ['sh', '-c', 'echo preStop >>/ledger/$POD.log'] } } },
    volumeMounts: [ledgerMount, { name: 'scratch', mountPath: '/scratch' }],
  };
  const volumes = [ledger, { name: 'scratch', emptyDir: {} }];
  const webSpec = { containers: [web], volumes, terminationGracePeriodSeconds: 120 };
  const sleeper = { name: 'sleep', image: postgresImageName, command: ['sleep', '999999'] };
  const daemonSet = (app: string, spec: object): object => ({
    apiVersion: 'apps/v1',
    kind: 'DaemonSet',
    metadata: { name: app },
    spec: {
      selector: { matchLabels: { app } },
      updateStrategy: { rollingUpdate: { maxUnavailable: '100%' } },
      template: { metadata: { labels: { app } }, spec },
    },
  });
  return [
    { ...set, spec: { ...set.spec, template: { ...set.spec.template, spec: { containers, volumes: [ledger] } } } },
    daemonSet('web', webSpec),
    daemonSet('canary', { containers: [sleeper], terminationGracePeriodSeconds: 0 }),
    loadBalancer('web', webPort),
    { apiVersion: 'v1', kind: 'Pod', metadata: { name: 'bare' }, spec: webSpec },
    { apiVersion: 'v1', kind: 'Secret', metadata: { name: 'kept' }, stringData: { password: 'kept' } },
  ];
}

export interface Workload {
  /**
   * Replaces a pod on every node, which needs the controllers, the scheduler and all kubelets, and then waits until
   * PostgreSQL has committed a new row.
   */
  exercise(): Promise<void>;
  /**
   * Asserts that no data is lost and no pod was replaced, and that each container was restarted gracefully and exactly `restarts` times
   * since the last call.
   */
  check(t: Test, expected: { readonly restarts: 0 | 1 }): Promise<void>;
}

export interface Ledger {
  /**
   * The directory in which the containers log their starts and stops, as the test process sees it. It must not exist
   * yet.
   */
  readonly path: string;
  /** The directory in which the containers log their starts and stops, as the nodes see it. */
  readonly pathOnNodes: string;
}

/** Creates the workload in a cluster that has the PostgreSQL image, and resolves when all of it runs. */
export async function startWorkload(kubectl: Kubectl, ledger: Ledger): Promise<Workload> {
  mkdirSync(ledger.path);
  chmodSync(ledger.path, 0o777);
  writeFileSync(join(ledger.path, 'rows'), '');
  chmodSync(join(ledger.path, 'rows'), 0o666);
  const readLines = (name: string): string[] => readFileSync(join(ledger.path, name), 'utf8').split('\n').slice(0, -1);
  const readLogs = (): ReadonlyMap<string, readonly string[]> =>
    new Map(readdirSync(ledger.path).flatMap((name) => (name === 'rows' ? [] : [[name, readLines(name)] as const])));
  const listPodUids = () => kubectl('get', 'pods', '-l', 'app!=canary', '-o', 'jsonpath={.items[*].metadata.uid}');
  const untilRolledOut = (name: string) => kubectl('rollout', 'status', name, '--timeout=300s');
  const untilNextRow = async (): Promise<void> => {
    const before = readLines('rows').length;
    await until('PostgreSQL commits a row', () => readLines('rows').length > before, { pauseMs: 200 });
  };

  await eventually('the default ServiceAccount exists', async () => (await kubectl('get', 'sa', 'default')) !== '');
  await kubectl.apply(...manifests(ledger.pathOnNodes));
  for (const name of ['statefulset/pg', 'daemonset/web']) await untilRolledOut(name);
  await kubectl('wait', '--for=condition=Ready', 'pod/bare', '--timeout=300s');
  await untilNextRow();
  const podUids = await listPodUids();
  const podCount = podUids.split(' ').length;
  await until('each pod has written to the ledger', () => [...readLogs().values()].flat().length === podCount);
  let checked = readLogs();
  let generation = 0;

  const exercise = async (): Promise<void> => {
    await kubectl('set', 'env', 'daemonset/canary', `GENERATION=${++generation}`);
    await untilRolledOut('daemonset/canary');
    await untilNextRow();
  };
  return {
    exercise,
    async check(t, { restarts }) {
      await exercise();
      const isRunning = (lines: readonly string[]): boolean => lines.at(-1)?.startsWith('start') === true;
      await until('all containers run', () => [...readLogs().values()].every(isRunning));
      const acknowledged = readLines('rows');
      const stored = new Set((await kubectl(...psqlArgs('pg-0', 'select id from rows'))).split('\n'));
      const lost = acknowledged.filter((id) => !stored.has(id));
      t.strictSame(lost, [], `the database has all ${acknowledged.length} committed rows`);
      t.equal(await kubectl('get', 'secret', 'kept', '-o', 'jsonpath={.data.password}'), btoa('kept'), 'the Secret');
      t.equal(await listPodUids(), podUids, 'no pod was replaced');
      const logs = readLogs();
      for (const [name, lines] of logs) {
        const graceful = name.includes('postgres') ? ['start'] : ['preStop', 'exit', 'start'];
        t.strictSame(lines.slice(checked.get(name)?.length), restarts === 0 ? [] : graceful, name);
      }
      checked = logs;
    },
  };
}
