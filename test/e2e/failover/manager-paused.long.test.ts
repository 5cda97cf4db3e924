/**
 * Pauses a controller manager in the middle of a rollout until it is deposed, resumes it, and checks that the write
 * that it had in flight is rejected. Also checks that a manager that receives SIGTERM hands over leadership
 * immediately.
 */
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { timeoutMs, until } from '@flotilla/base/test/support/until';
import { createEtcdClient, prefixRange } from '@flotilla/store-client';
import t, { type Test } from 'tap';
import { type Cluster, smallCluster, startCluster } from '../../support/cluster.ts';
import { startHoldingProxy } from './holding-proxy.ts';
import { apply, listPods, untilReady } from '../../support/objects.ts';
import type { Report } from './reporting-manager.ts';

interface Manager {
  readonly process: ChildProcess;
  readonly reports: readonly Report[];
}

interface ManagerOptions {
  readonly identity: string;
  readonly address: string;
  readonly ttlSeconds: number;
}

function startManager(t: Test, cluster: Cluster, { identity, address, ttlSeconds }: ManagerOptions): Manager {
  const script = fileURLToPath(new URL('reporting-manager.js', import.meta.url));
  const kubeconfig = join(cluster.state, 'kubeconfigs/controllers');
  const child = fork(script, [kubeconfig, `https://${address}`, identity, String(ttlSeconds)]);
  const reports: Report[] = [];
  child.on('message', (message) => void reports.push(message as Report));
  t.teardown(async () => {
    if (child.exitCode !== null || child.signalCode !== null) return;
    const ended = once(child, 'exit');
    child.kill('SIGKILL');
    await ended;
  });
  return { process: child, reports };
}

/** Returns how many times a controller manager has become the leader. */
const termsOf = ({ reports }: Manager): number => reports.filter(({ type }) => type === 'leads').length;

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

t.test(
  'an in-flight write of a paused controller manager is rejected once another controller manager leads',
  async (t) => {
    const cluster = await startCluster(t, { ...smallCluster, controllers: 0 });
    const address = cluster.running().apiServers[0]?.endpoint ?? '';
    const proxy = await startHoldingProxy(t, address);
    const first = startManager(t, cluster, { identity: 'first', address: proxy.address, ttlSeconds: 3 });
    await until('the first manager leads', () => termsOf(first) > 0);
    await apply(cluster, manifest('1'));
    await untilReady(cluster, 3);

    const before = first.reports.length;
    await apply(cluster, manifest('2'));
    await until('the rollout has begun', () => first.reports.length > before);
    // Make the first manager send one more write, which the proxy holds back while the manager is paused.
    proxy.hold();
    const late = () => first.reports.flatMap((one) => (one.type === 'late' ? [one.how] : []));
    first.process.send('write');
    await until('the manager has sent it', () => late().length > 0);
    first.process.kill('SIGSTOP');

    // The second manager's lease is longer than all waits below, so it cannot simply expire during the test.
    const second = startManager(t, cluster, { identity: 'second', address, ttlSeconds: (5 * timeoutMs) / 1000 });
    await until('the second manager leads', () => termsOf(second) > 0);
    await until('the rollout is complete', async () => {
      const pods = await untilReady(cluster, 3);
      return pods.every(({ metadata }) => metadata.labels?.['version'] === '2');
    });
    const uids = async () => (await listPods(cluster)).map(({ metadata }) => metadata.uid);
    const complete = await uids();

    proxy.release();
    first.process.kill('SIGCONT');
    await until('the write of the first manager has ended', () => late().length > 1);
    t.same(late(), ['sent', 'fenced']);
    t.equal((await cluster.kubectl('get', 'configmap', 'late')).code, 1);
    t.same(await uids(), complete);

    await t.test(
      'a controller manager that receives SIGTERM hands over leadership long before its lease expires',
      async (t) => {
        const store = createEtcdClient(cluster.store);
        t.teardown(() => store.close());
        const candidates = async (): Promise<number> => {
          const range = prefixRange('/flotilla/elections/kube-controller-manager/');
          return (await store.kv.range({ ...range, keysOnly: true })).kvs.length;
        };
        const terms = termsOf(first);
        await until('the first manager campaigns again', candidates, { equals: 2 });
        second.process.kill('SIGTERM');
        await t.resolves(until('the first manager leads again', () => termsOf(first) > terms));
      },
    );
  },
);
