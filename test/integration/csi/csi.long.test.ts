/**
 * Tests CSI volumes with a kubelet that has only a node's permissions, uses the sandbox runtime, and has the drivers
 * running in a pod. Its CSI calls are compared with a recording of the real kubelet. The full-size test suite also runs
 * the real kubelet and containerd.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type StatsSummary, csiDrivers, csiNodes, events, pods } from '@flotilla/api';
import { endAll, systemClock } from '@flotilla/base';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import { until } from '@flotilla/base/test/support/until';
import { startControllers } from '@flotilla/controllers';
import { type KubeletBench, openKubelet } from '@flotilla/kubelet/test/support/kubelet-bench';
import { isBelow, machineMounts } from '@flotilla/linux';
import { openClusterNamespaces, openSandboxRuntime } from '@flotilla/runtime';
import { whereAllowed } from '@flotilla/runtime/test/support/sandbox-bench';
import { StatusCode } from '@flotilla/wire';
import t, { type Test } from 'tap';
import { selfSigned, startTestApiServer } from '../components/api-server.ts';
import { hostsMissing } from '../../support/hosts/hosts.ts';
import { skipWithout } from '../../support/programs.ts';
import { compareWithRealKubelet } from './real-kubelet.ts';
import { recordedTranscript, removeDrivers, runScenario } from './scenario.ts';
import {
  type CsiNode,
  attach,
  readDriverCalls,
  createDriverObjects,
  createWorkload,
  merge,
  podReaches,
  readPod,
  touchPod,
} from './storage.ts';

const skip = whereAllowed.skip || (process.getuid?.() !== 0 && 'needs root');

async function openNode(t: Test): Promise<{ readonly node: CsiNode; readonly bench: KubeletBench }> {
  // Mount a shared tmpfs, because mount propagation needs a shared mount and the host's own mounts may be private.
  const directory = mkdtempSync(join(tmpdir(), 'flotilla-csi-'));
  execFileSync('mount', ['--make-shared', '-t', 'tmpfs', 'none', directory]);
  const unmount = (): void => void spawnSync('umount', ['--lazy', directory]);
  process.once('exit', unmount);
  t.teardown(() => {
    unmount();
    rmSync(directory, { recursive: true });
  });
  const { key } = await selfSigned();
  const server = await startTestApiServer({
    serviceAccounts: { issuers: ['https://test'], keys: [key], signingKey: key },
  });
  const api = server.client('grpc');
  const names = ['persistentvolume-attach-detach-controller', 'persistentvolume-binder-controller'];
  const controllers = await startControllers({
    client: server.client('grpc', 'system:kube-controller-manager'),
    identity: 'test',
    leaderElection: { ttlSeconds: 120 },
    controllers: names,
  });
  const namespaces = await openClusterNamespaces();
  t.teardown(() => endAll([() => namespaces.close(), () => controllers.close(), () => server.stop()]));
  const kubeletDirectory = join(directory, 'kubelet');
  const bench = await openKubelet(t, {
    nodeName: 'n1',
    client: server.client('grpc', 'system:node:n1'),
    dataDirectory: kubeletDirectory,
    podCidr: '10.244.0.0/24',
    stopPodsOnClose: false,
    async openRuntime({ clusterId, nodeName, podCidr = '', logger }) {
      const places = { directory: join(kubeletDirectory, 'runtime'), imageDirectory: join(directory, 'images') };
      const runtime = await openSandboxRuntime({
        ...places,
        namespaces,
        owner: { clusterId, nodeName },
        podCidr,
        clock: systemClock,
        logger,
      });
      return { ...runtime, images: undefined };
    },
  });
  await bench.kubelet.registered;
  const restartKubelet: CsiNode['restartKubelet'] = async (meanwhile) => {
    await bench.kubelet.close();
    await meanwhile();
    await bench.start();
  };
  return {
    bench,
    node: {
      api,
      name: 'n1',
      image: 'none',
      kubeletDirectory,
      driverDirectory: join(directory, 'driver'),
      path: (path) => path,
      restartKubelet,
    },
  };
}

void t.test('the kubelet mounts and unmounts volumes through CSI drivers', { skip }, async (t) => {
  const { node, bench } = await openNode(t);
  const { api, name: namespace, kubeletDirectory, driverDirectory } = node;
  const warned = (pod: string, pattern: RegExp): Promise<void> =>
    until(`${pod} has the event ${pattern}`, async () => {
      const { items } = await api.resource(events).list({ namespace });
      return items.some(({ involvedObject, message = '' }) => involvedObject.name === pod && pattern.test(message));
    });
  const fail = (method: string, status: StatusCode): (() => void) => {
    writeFileSync(join(driverDirectory, `fail-${method}`), String(status));
    return () => rmSync(join(driverDirectory, `fail-${method}`));
  };
  const countOf = (method: string): number => readDriverCalls(node).filter((call) => call.method === method).length;
  const remove = (name: string) => api.resource(pods).delete({ namespace, name });
  const mounts = () => machineMounts().filter(({ point }) => isBelow(point, kubeletDirectory));
  const inline = { source: { csi: { driver: 'scratch.test' } }, script: 'true' };
  const onDisk = { source: { persistentVolumeClaim: { claimName: 'disk' } }, script: 'exec sleep 3600' };

  await t.test('a node without a CSI driver has no CSINode object and no plugin directories', async (t) => {
    t.same((await api.resource(csiNodes).list()).items, []);
    t.same(
      readdirSync(kubeletDirectory).filter((name) => /^plugins|csi/.test(name)),
      [],
    );
  });

  await t.test("the kubelet's calls to CSI drivers match a recording of the upstream kubelet's calls", async (t) => {
    await createDriverObjects(api);
    t.strictSame(await runScenario(t, node), recordedTranscript());
    t.same(mounts(), []);
  });

  await t.test(
    'a pod whose CSI volume cannot be mounted gets an Event with the reason, and can still be deleted',
    async (t) => {
      await createWorkload(node, 'unknown', { ...inline, source: { csi: { driver: 'other.test' } } });
      await createWorkload(node, 'not-inline', { ...inline, source: { csi: { driver: 'disk.test' } } });
      const heal = fail('NodePublishVolume', StatusCode.NOT_FOUND);
      const withSecret = { driver: 'scratch.test', nodePublishSecretRef: { name: 'publish' } };
      await createWorkload(node, 'failing', { ...inline, source: { csi: withSecret } });
      await warned('unknown', /driver name other.test not found in the list of registered CSI drivers/);
      await warned('not-inline', /volume mode "Ephemeral" not supported by driver disk.test/);
      await warned('failing', /NodePublishVolume failed with NOT_FOUND: injected fault with \{"key":"\*\*\*"\}/);
      const before = countOf('NodeUnpublishVolume');
      for (const name of ['unknown', 'not-inline', 'failing']) await remove(name);
      for (const name of ['unknown', 'not-inline', 'failing']) await podReaches(node, name, 'gone');
      t.equal(countOf('NodeUnpublishVolume'), before, 'what has certainly failed is not undone');
      heal();
    },
  );

  await t.test(
    'a rootless kubelet reports in an Event that CSI drivers need a kubelet that runs as root',
    async (t) => {
      t.capture(process as { getuid(): number }, 'getuid', () => 1000);
      await createWorkload(node, 'rootless', inline);
      await t.resolves(warned('rootless', /CSI drivers need a kubelet that runs as root/));
      await remove('rootless');
      await podReaches(node, 'rootless', 'gone');
    },
  );

  await t.test(
    'the kubelet reports usage statistics for a CSI volume, and republishes the volume if the driver sets requiresRepublish',
    async (t) => {
      await createWorkload(node, 'measured', onDisk);
      await attach(node);
      const volumeOf = async () =>
        (JSON.parse((await bench.get('/stats/summary')).text) as StatsSummary).pods.find(
          ({ podRef }) => podRef.name === 'measured',
        )?.volume;
      await until('the summary has the volume', async () => (await volumeOf()) !== undefined, { pauseMs: 200 });
      t.match(await volumeOf(), [
        { name: 'data', pvcRef: { namespace, name: 'disk' }, capacityBytes: 1000, usedBytes: 300, inodesFree: 6 },
      ]);

      const sample = 'kubelet_volume_stats_used_bytes{namespace="n1",persistentvolumeclaim="disk"} 300';
      t.match((await bench.get('/metrics')).text, sample);

      await api
        .resource(csiDrivers)
        .patch({ name: 'disk.test' }, merge({ spec: { requiresRepublish: true, serviceAccountTokenInSecrets: true } }));
      const before = countOf('NodePublishVolume');
      await touchPod(node, 'measured');
      await until('the volume is published again', () => countOf('NodePublishVolume') > before);
      const { request } = readDriverCalls(node).findLast(({ method }) => method === 'NodePublishVolume') ?? {};
      t.match(request?.['secrets'], { 'csi.storage.k8s.io/serviceAccount.tokens': /"vault"/ });
      t.notMatch(JSON.stringify(request?.['volume_context']), /tokens/);
    },
  );

  await t.test(
    'a deleted pod remains, and its data is kept, for as long as its CSI volume cannot be unmounted',
    async (t) => {
      const heal = fail('NodeUnpublishVolume', StatusCode.INTERNAL);
      await remove('measured');
      await warned('measured', /UnmountVolume.TearDown failed for volume "data"/);
      t.ok(await readPod(node, 'measured'));
      heal();
      await touchPod(node, 'measured').catch((error: unknown) => t.match(error, /not found/));
      await podReaches(node, 'measured', 'gone');
      t.equal(readFileSync(join(driverDirectory, 'volumes/n1-handle/file'), 'utf8'), 'hello\n');
      t.same(mounts(), []);
    },
  );

  await t.test(
    'the kubelet calls NodeUnpublishVolume for a deleted pod whose NodePublishVolume call timed out',
    async (t) => {
      const heal = fail('NodePublishVolume', StatusCode.DEADLINE_EXCEEDED);
      const before = countOf('NodeUnpublishVolume');
      await createWorkload(node, 'uncertain', inline);
      await warned('uncertain', /DEADLINE_EXCEEDED/);
      await remove('uncertain');
      await podReaches(node, 'uncertain', 'gone');
      t.equal(countOf('NodeUnpublishVolume'), before + 1);
      heal();
    },
  );

  await t.test(
    'a removed CSI driver disappears from the CSINode, and a kubelet that stops its pods leaves no CSI mount behind',
    async (t) => {
      await createWorkload(node, 'last', { ...inline, script: 'exec sleep 3600' });
      await podReaches(node, 'last', 'Running');
      await removeDrivers(node);
      await bench.kubelet.close();
      t.equal(mounts().length, 1);
      await (
        await bench.start({ stopPodsOnClose: true })
      ).registered;
      await bench.kubelet.close();
      t.same(mounts(), []);
      t.ok(existsSync(join(driverDirectory, 'volumes/n1-handle/file')));
    },
  );
});

void t.test(
  "the upstream kubelet makes the same CSI calls as Flotilla's kubelet does with either the sandbox runtime or containerd",
  { skip: fullSizeOnly.skip || hostsMissing() || skipWithout('kubernetes') },
  compareWithRealKubelet,
);
