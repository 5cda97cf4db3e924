/**
 * A controller manager that is paused in the middle of a rollout, deposed, and woken: what it had sent is refused. And leadership goes over at
 * once from a manager that is told to stop.
 */
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { createEtcdClient, prefixRange } from '@flotilla/etcd-client';
import t, { type Test } from 'tap';
import { type Cluster, smallCluster, startCluster } from '../support/cluster.ts';
import { startHoldingProxy } from './holding-proxy.ts';
import { podsOf, untilReady } from '../support/objects.ts';
import type { Told } from './telling-manager.ts';
import { until } from '../support/until.ts';

interface Manager {
  readonly process: ChildProcess;
  readonly told: readonly Told[];
}

function startManager(t: Test, cluster: Cluster, identity: string, address: string): Manager {
  const script = fileURLToPath(new URL('telling-manager.js', import.meta.url));
  const kubeconfig = join(cluster.directory, '.flotilla/e2e/kubeconfigs/controllers');
  const child = fork(script, [kubeconfig, `https://${address}`, identity]);
  const told: Told[] = [];
  child.on('message', (message) => void told.push(message as Told));
  t.teardown(async () => {
    if (child.exitCode !== null || child.signalCode !== null) return;
    const ended = once(child, 'exit');
    child.kill('SIGKILL');
    await ended;
  });
  return { process: child, told };
}

const leaseMs = 3_000;

/** The times at which its terms began. */
function termsOf({ told }: Manager): readonly number[] {
  return told.flatMap((one) => (one.type === 'leads' ? [one.atMs] : []));
}

const manifest = (version: string) => ({
  apiVersion: 'apps/v1',
  kind: 'StatefulSet',
  metadata: { name: 'web' },
  spec: {
    replicas: 3,
    serviceName: 'web',
    selector: { matchLabels: { app: 'web' } },
    template: {
      metadata: { labels: { app: 'web', version } },
      spec: {
        terminationGracePeriodSeconds: 0,
        automountServiceAccountToken: false,
        containers: [{ name: 'web', image: 'none', command: ['sleep', '1d'] }],
      },
    },
  },
});

t.test('a write that a paused manager had sent is refused once another leads', async (t) => {
  const cluster = await startCluster(t, { ...smallCluster, controllers: 0 });
  const address = cluster.running().apiServers[0]?.endpoint ?? '';
  const proxy = await startHoldingProxy(t, address);
  const first = startManager(t, cluster, 'first', proxy.address);
  await until('the first manager leads', () => termsOf(first).length > 0);
  const file = join(cluster.directory, 'web.json');
  const apply = async (version: string): Promise<void> => {
    writeFileSync(file, JSON.stringify(manifest(version)));
    await cluster.kubectl('apply', '-f', file);
  };
  await apply('1');
  await untilReady(cluster, 3);

  const before = first.told.length;
  await apply('2');
  await until('the rollout has begun', () => first.told.length > before);
  // It sends one more write, which is still on its way when it is paused.
  proxy.hold();
  const late = () => first.told.flatMap((one) => (one.type === 'late' ? [one.how] : []));
  first.process.send('write');
  await until('the manager has sent it', () => late().length > 0);
  first.process.kill('SIGSTOP');

  const second = startManager(t, cluster, 'second', address);
  await until('the second manager leads', () => termsOf(second).length > 0);
  await until('the rollout is complete', async () => {
    const pods = await untilReady(cluster, 3);
    return pods.every(({ metadata }) => metadata.labels?.['version'] === '2');
  });
  const uids = async () => (await podsOf(cluster)).map(({ metadata }) => metadata.uid);
  const complete = await uids();

  proxy.release();
  first.process.kill('SIGCONT');
  await until('the write of the first manager has ended', () => late().length > 1);
  t.same(late(), ['sent', 'fenced']);
  t.equal((await cluster.kubectl('get', 'configmap', 'late')).code, 1);
  t.same(await uids(), complete);

  await t.test('a manager that is told to stop hands over long before its lease is over', async (t) => {
    // A busy machine takes its time: one of several hand-overs shows that nobody waits for the lease.
    const store = createEtcdClient(cluster.store);
    t.teardown(() => store.close());
    const candidates = async (): Promise<number> => {
      const range = prefixRange('/flotilla/elections/kube-controller-manager/');
      return (await store.kv.range({ ...range, keysOnly: true })).kvs.length;
    };
    let leader = second;
    let shortestMs = Infinity;
    for (let round = 1; round <= 20 && shortestMs >= leaseMs / 3; round++) {
      const next = round === 1 ? first : startManager(t, cluster, `standby-${round}`, address);
      const known = termsOf(next).length;
      await until('the next manager waits in line', async () => (await candidates()) === 2);
      const toldMs = Date.now();
      leader.process.kill('SIGTERM');
      await until('the next manager leads', () => termsOf(next).length > known);
      shortestMs = Math.min(shortestMs, (termsOf(next)[known] ?? Infinity) - toldMs);
      leader = next;
    }
    t.comment(`handed over within ${shortestMs} ms`);
    t.ok(shortestMs < leaseMs / 3, `${shortestMs} ms`);
  });
});
