/** One unprivileged cluster of the sandbox runtime. Its subjects run concurrently, each in its own namespace. */
import { fullSizeOnly, sized } from '@flotilla/base/test/support/test-run';
import { trySandbox } from '@flotilla/runtime';
import t from 'tap';
import { testPodNetwork } from './networking/pod-network.ts';
import { longTimeouts, startCluster } from './support/cluster.ts';
import { missingTools } from './support/tools.ts';
import { testBuiltImages } from './workloads/built-images.ts';
import { startRefusingProxy, testFailedPulls } from './workloads/failed-pulls.ts';
import { imageTools, testImages } from './workloads/images.ts';
import { startMirror, testMirror } from './workloads/mirror.ts';
import { testRegistry } from './workloads/registry.ts';
import { testStackServices } from './workloads/stack-services.ts';
import { testStorage } from './workloads/storage.ts';

const trial = await trySandbox();
const skip = trial.works ? missingTools('kubectl', 'curl', 'nft') : `${trial.reason}; ${trial.remedy}`;

t.test('a cluster whose pods are sandboxed', { skip, jobs: 3 }, async (t) => {
  const proxy = await startRefusingProxy(t);
  const cluster = await startCluster(t, {
    env: { HTTPS_PROXY: proxy.url },
    registries: await startMirror(t),
    ...longTimeouts,
    ...sized({ small: { brains: 1, apiServers: 1 }, full: { brains: 3, apiServers: 2 } }),
    runtime: 'sandbox',
    kubelets: 2,
    schedulers: 1,
    controllers: 1,
  });
  const others = Promise.all([
    t.test('volumes of a StatefulSet outlive their pods, and are deleted with their claims', async (t) =>
      testStorage(t, await cluster.createNamespace('storage')),
    ),
    t.test('common images and servers', { skip: missingTools(...imageTools) }, async (t) =>
      testImages(t, await cluster.createNamespace('images')),
    ),
    t.test('an image is built, and its pods are rolled', { skip: missingTools('busybox') }, async (t) =>
      testBuiltImages(t, await cluster.createNamespace('built')),
    ),
    t.test('`images.registries` names a mirror', fullSizeOnly, async (t) =>
      testMirror(t, await cluster.createNamespace('mirror')),
    ),
    t.test('the add-on `registry`', { skip: missingTools('skopeo', 'busybox') }, async (t) =>
      testRegistry(t, await cluster.createNamespace('registry')),
    ),
    t.test('StackServices', async (t) => testStackServices(t, await cluster.createNamespace('stack'))),
    t.test('images that are not pulled', async (t) =>
      testFailedPulls(t, await cluster.createNamespace('pulls'), proxy),
    ),
  ]);
  await t.test('the pod network', (t) => testPodNetwork(t, cluster, others));
});
