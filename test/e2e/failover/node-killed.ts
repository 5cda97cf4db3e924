/** Kills a pod's process and a kubelet, and checks that the cluster recovers. */
import type { Pod } from '@flotilla/api';
import { until } from '@flotilla/base/test/support/until';
import type { Test } from 'tap';
import { type Cluster, exampleManifest } from '../../support/cluster.ts';
import { fetchText, isReady, listPods, pollApi, serviceUrl, tryFetchText, untilReady } from '../../support/objects.ts';
import { childProcesses } from '../../support/processes.ts';

export async function testNodeKilled(t: Test, cluster: Cluster): Promise<void> {
  await cluster.kubectl('apply', '-f', exampleManifest);

  await t.test('a container whose process is killed is restarted in the same pod', async (t) => {
    const [pod] = await untilReady(cluster, 3);
    const name = pod?.metadata.name ?? '';
    const [victim] = childProcesses((environment) => environment.includes(`\0POD_NAME=${name}\0`));
    if (victim === undefined) throw new Error(`${name} has no process`);
    process.kill(victim, 'SIGKILL');
    await pollApi('the container has restarted and is ready', async () => {
      const now = (await listPods(cluster)).find(({ metadata }) => metadata.name === name);
      const status = now?.status?.containerStatuses?.[0];
      return status?.restartCount === 1 && status.ready;
    });
    const now = (await listPods(cluster)).find(({ metadata }) => metadata.name === name);
    t.equal(now?.metadata.uid, pod?.metadata.uid, 'it is the same pod');
    t.equal(now?.status?.containerStatuses?.[0]?.lastState?.terminated?.exitCode, 128 + 9);
  });

  await t.test(
    'the pods of a dead kubelet are replaced on other nodes, and their Service stops routing to the old processes',
    async (t) => {
      const before = await untilReady(cluster, 3);
      const url = await serviceUrl(cluster);
      const lost = before.filter(({ spec }) => spec?.nodeName === 'node-1');
      t.ok(lost.length > 0, 'node-1 has pods');

      // Use SIGSTOP, because the supervisor would restart a killed kubelet immediately. A stopped process looks dead to
      // the cluster, and stays that way.
      const kubelet = cluster.pidOf('node-1');
      process.kill(kubelet, 'SIGSTOP');
      const gone = new Set(lost.map(({ metadata }) => metadata.uid));
      let after: readonly Pod[] = [];
      await pollApi('three pods are ready, none of them a lost one', async () => {
        after = (await listPods(cluster)).filter(({ metadata }) => !gone.has(metadata.uid));
        return after.length === 3 && after.every((pod) => pod.spec?.nodeName !== 'node-1' && pod.status?.podIP);
      });
      after = await untilMoved(cluster, gone);

      const oldNames = new Set(lost.map(({ metadata }) => metadata.name));
      const answers = new Set<string>();
      // Poll, because the EndpointSlice and the proxy are updated shortly after the pods become ready.
      await until('each of the three has answered', async () => {
        answers.add((await tryFetchText(url)).trim().replace('hello from ', ''));
        return after.every(({ metadata }) => answers.has(metadata.name));
      });
      answers.delete('');
      for (let i = 0; i < 60; i++) answers.add((await fetchText(url)).trim().replace('hello from ', ''));
      t.same(
        [...answers].filter((name) => oldNames.has(name)),
        [],
        'no moved pod answers',
      );
      t.same([...answers].sort(), after.map(({ metadata }) => metadata.name).sort());

      process.kill(kubelet, 'SIGKILL');
      await cluster.untilBack('node-1', kubelet);
      await until('the kubelet that came back has ended the old processes', () =>
        [...oldNames].every(
          (name) => childProcesses((environment) => environment.includes(`\0POD_NAME=${name}\0`)).length === 0,
        ),
      );
      await until('the node is ready again', async () => {
        const { stdout } = await cluster.kubectl('get', 'nodes', '--no-headers');
        return (stdout.match(/ Ready /g)?.length ?? 0) === 3;
      });
    },
  );
  await cluster.kubectl('delete', '-f', exampleManifest);
}

/** Waits until there are three ready pods, none of which is one of the lost pods, and returns them. */
async function untilMoved(cluster: Cluster, gone: ReadonlySet<string | undefined>): Promise<readonly Pod[]> {
  let pods: readonly Pod[] = [];
  await pollApi('the moved pods are ready', async () => {
    pods = await listPods(cluster);
    return pods.length === 3 && pods.every((pod) => !gone.has(pod.metadata.uid) && isReady(pod));
  });
  return pods;
}
