/** Tests static pods, which the kubelet reads from manifest files, and their mirror pods in the API server. */
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { pods, type Pod } from '@flotilla/api';
import { isReady, openKubelet, type KubeletBench } from '../support/kubelet-bench.ts';

const manifest = (text: string): string => `
apiVersion: v1
kind: Pod
metadata: { name: core }
spec:
  terminationGracePeriodSeconds: 0
  containers: [{ name: main, image: none, command: [sh, -c, 'echo ${text}; exec sleep 3600'] }]
`;

/**
 * Waits until the static pod has logged `text` and its mirror pod is ready, and returns the mirror pod.
 * @param before the previous mirror pod, which must have been replaced
 */
async function mirrorThatSays(bench: KubeletBench, text: string, before?: Pod): Promise<Pod> {
  await until(async () => (await bench.get('/containerLogs/default/core-node-1/main')).text === `${text}\n`);
  return bench.podUntil('core-node-1', (pod) => pod.metadata.uid !== before?.metadata.uid && isReady(pod));
}

t.test('a static pod follows changes to its manifest file, and has a mirror pod in the API server', async (t) => {
  const bench = await openKubelet(t, { stopPodsOnClose: false });
  await bench.kubelet.close();
  const staticPodPath = join(bench.directory, 'manifests');
  const file = join(staticPodPath, 'core.yaml');
  mkdirSync(staticPodPath);
  writeFileSync(file, manifest('one'));
  await bench.start({ staticPodPath, stopPodsOnClose: true });

  const first = await mirrorThatSays(bench, 'one');
  t.match(first.metadata.annotations, { 'kubernetes.io/config.source': 'file', 'kubernetes.io/config.mirror': String });
  t.match(first.metadata.ownerReferences, [{ kind: 'Node', name: 'node-1' }]);
  const containerOf = ({ status }: Pod) => status?.containerStatuses?.[0]?.containerID;

  await bench.deletePod('core-node-1');
  const again = await bench.podUntil('core-node-1', (pod) => pod.metadata.uid !== first.metadata.uid && isReady(pod));
  t.equal(containerOf(again), containerOf(first), 'whoever deletes a mirror ends nothing');

  writeFileSync(file, 'kind: Nonsense');
  writeFileSync(join(staticPodPath, 'other.yaml'), manifest('other').replace('core', 'other'));
  await bench.podUntil('other-node-1', isReady);
  t.equal(containerOf((await bench.pod('core-node-1')) ?? again), containerOf(first), 'a broken file changes nothing');

  writeFileSync(file, manifest('two'));
  t.not(containerOf(await mirrorThatSays(bench, 'two', again)), containerOf(first));
  rmSync(file);
  await bench.podGone('core-node-1');
  const { items } = await bench.client.resource(pods).list({ namespace: 'default' });
  t.same(
    items.map(({ metadata }) => metadata.name),
    ['other-node-1'],
  );
});

t.test('the kubelet starts static pods while the API server is unreachable', async (t) => {
  const bench = await openKubelet(t, { stopPodsOnClose: false });
  await bench.kubelet.close();
  const staticPodPath = join(bench.directory, 'manifests');
  mkdirSync(staticPodPath);
  writeFileSync(join(staticPodPath, 'core.yaml'), manifest('alone'));
  bench.api.intercept = () => {
    throw new Error('down');
  };
  await bench.start({ staticPodPath, stopPodsOnClose: true });
  await until(async () => (await bench.get('/containerLogs/default/core-node-1/main')).text, { equals: 'alone\n' });
  bench.api.intercept = () => undefined;
  await bench.podUntil('core-node-1', isReady);
});
