/** Tests graceful node shutdown and its flags, and the kubelet's handling of RuntimeClasses. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { events, nodes, runtimeClasses, type Pod } from '@flotilla/api';
import { shutdownPeriods } from '@flotilla/kubelet';
import { isReady, main, openKubelet, readContainerLog, sh } from '../support/kubelet-bench.ts';

t.test('shutdownPeriods converts the shutdown flags into a grace period for each pod priority', (t) => {
  const none = {
    'shutdown-grace-period': '0s',
    'shutdown-grace-period-critical-pods': '0s',
    'shutdown-grace-period-by-pod-priority': [],
  };
  t.same(shutdownPeriods(none), []);
  const both = { 'shutdown-grace-period': '30s', 'shutdown-grace-period-critical-pods': '10s' };
  t.same(shutdownPeriods({ ...none, ...both }), [
    { priority: 0, graceSeconds: 20 },
    { priority: 2_000_000_000, graceSeconds: 10 },
  ]);
  const byPriority = { 'shutdown-grace-period-by-pod-priority': ['0=5', '1000=30'] };
  t.same(shutdownPeriods({ ...none, ...byPriority }), [
    { priority: 0, graceSeconds: 5 },
    { priority: 1000, graceSeconds: 30 },
  ]);
  for (const wrong of [{ ...both, ...byPriority }, { 'shutdown-grace-period-critical-pods': '1s' }]) {
    t.throws(() => shutdownPeriods({ ...none, ...wrong }), { code: 'INVALID_OPTIONS' });
  }
  t.end();
});

t.test(
  'on node shutdown, the kubelet terminates low-priority pods first and reports the shutdown in pod and node status',
  async (t) => {
    const periods = [0, 1000].map((priority) => ({ priority, graceSeconds: 3_600 }));
    const bench = await openKubelet(t, { shutdownPeriods: periods });
    const book = join(bench.directory, 'ended');
    // After SIGTERM, each container waits 0.2 s and then appends its name to a file, which records the order of
    // termination.
    const slow = (name: string) =>
      sh(`trap "sleep 0.2; echo ${name} >> ${book}; exit 0" TERM; echo up; while true; do sleep 0.05; done`);
    await bench.createPod('important', { priority: 1000, containers: [main(slow('important'))] });
    await bench.createPod('ordinary', { containers: [main(slow('ordinary'))] });
    for (const name of ['important', 'ordinary']) {
      await bench.podUntil(name, isReady);
      // Wait for the log line too, because a pod can be ready before its shell has set the trap.
      await until(() => readContainerLog(bench, name), { equals: 'up\n' });
    }
    await bench.kubelet.close();
    const [important, ordinary] = await Promise.all(['important', 'ordinary'].map((name) => bench.pod(name)));
    for (const pod of [important, ordinary]) {
      t.match(pod?.status, {
        phase: 'Failed',
        reason: 'Terminated',
        message: 'Pod was terminated in response to imminent node shutdown.',
      });
    }
    t.equal(readFileSync(book, 'utf8'), 'ordinary\nimportant\n');
    const node = await bench.client.resource(nodes).get({ name: 'node-1' });
    t.match(
      node.status?.conditions?.find(({ type }) => type === 'Ready'),
      { status: 'False', message: 'node is shutting down' },
    );
  },
);

t.test(
  "the kubelet runs a pod whose RuntimeClass handler is the node's runtime, and records an Event for a pod with an unknown handler",
  async (t) => {
    const bench = await openKubelet(t);
    for (const handler of ['process', 'other']) {
      const head = { apiVersion: 'node.k8s.io/v1', kind: 'RuntimeClass', metadata: { name: `class-${handler}` } };
      await bench.client.resource(runtimeClasses).create({ ...head, handler });
      await bench.createPod(handler, {
        runtimeClassName: `class-${handler}`,
        containers: [main(sh('exec sleep 3600'))],
      });
    }
    await bench.podUntil('process', isReady);
    const refusal = await until(async () => {
      const { items } = await bench.client.resource(events).list({ namespace: 'default' });
      return items.find(({ reason }) => reason === 'FailedCreatePodSandBox');
    });
    t.match(refusal, { involvedObject: { name: 'other' }, message: /no runtime for "other" is configured/ });
    const phaseOf = (pod: Pod | undefined) => pod?.status?.phase;
    t.equal(phaseOf(await bench.pod('other')), 'Pending');
  },
);
