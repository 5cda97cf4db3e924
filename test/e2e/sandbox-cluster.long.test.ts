/**
 * Runs many end-to-end tests against one shared rootless cluster with the sandbox runtime. The tests run concurrently,
 * each in its own namespace.
 */
import { fullSizeOnly, sized } from '@flotilla/base/test/support/test-run';
import { trySandbox } from '@flotilla/runtime';
import t from 'tap';
import { testNodeView } from './networking/node-view.ts';
import { testPodNetwork } from './networking/pod-network.ts';
import { longTimeouts, startCluster } from '../support/cluster.ts';
import { missingTools } from '../support/tools.ts';
import { testBuiltImages } from './workloads/built-images.ts';
import { startRefusingProxy, testFailedPulls } from './workloads/failed-pulls.ts';
import { imageTools, testImages } from './workloads/images.ts';
import { startMirror, testMirror } from './workloads/mirror.ts';
import { testRegistry } from './workloads/registry.ts';
import { testStackServices } from './workloads/stack-services.ts';
import { testStorage } from './workloads/storage.ts';

const trial = await trySandbox();
const skip = trial.works ? missingTools('kubectl', 'curl', 'nft') : `${trial.reason}; ${trial.remedy}`;

t.test(
  'storage, images and networking work in a rootless cluster with the sandbox runtime',
  { skip, jobs: 3 },
  async (t) => {
    const proxy = await startRefusingProxy(t);
    const cluster = await startCluster(t, {
      env: { HTTPS_PROXY: proxy.url },
      registries: await startMirror(t),
      ...longTimeouts,
      ...sized({ small: { storeMembers: 1, apiServers: 1 }, full: { storeMembers: 3, apiServers: 2 } }),
      runtime: 'sandbox',
      kubelets: 2,
      schedulers: 1,
      controllers: 1,
    });
    const others = Promise.all([
      t.test('the volumes of a StatefulSet outlive their pods, and are deleted with their claims', async (t) =>
        testStorage(t, await cluster.createNamespace('storage')),
      ),
      t.test(
        'common container images and server programs run in the sandbox runtime',
        { skip: missingTools(...imageTools) },
        async (t) => testImages(t, await cluster.createNamespace('images')),
      ),
      t.test(
        'flotilla builds an image, and rebuilding it rolls the pods that use it',
        { skip: missingTools('busybox') },
        async (t) => testBuiltImages(t, await cluster.createNamespace('built')),
      ),
      t.test('images are pulled from the mirror that the `images.registries` setting names', fullSizeOnly, async (t) =>
        testMirror(t, await cluster.createNamespace('mirror')),
      ),
      t.test(
        'the registry add-on accepts pushed images, and pods can run them',
        { skip: missingTools('skopeo', 'busybox') },
        async (t) => testRegistry(t, await cluster.createNamespace('registry')),
      ),
      t.test(
        "a hostNetwork pod has its node's name, and finds the kubelet and the proxy at their usual ports",
        async (t) => testNodeView(t, await cluster.createNamespace('agent')),
      ),
      t.test('StackServices run in a cluster with the sandbox runtime', async (t) =>
        testStackServices(t, await cluster.createNamespace('stack')),
      ),
      t.test('a pod whose image cannot be pulled reports the cause', async (t) =>
        testFailedPulls(t, await cluster.createNamespace('pulls'), proxy),
      ),
    ]);
    await t.test('pods in the sandbox runtime reach each other, Services and the host', (t) =>
      testPodNetwork(t, cluster, others),
    );
  },
);
