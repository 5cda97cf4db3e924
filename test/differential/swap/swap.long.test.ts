/**
 * Runs the swap matrix: clusters that mix Flotilla's components with upstream ones must all run the same workload. To
 * select some of the clusters, use for example `TAP_GREP=/real-kubelet/`.
 */
import { fullSizeOnly, fullSizeOnlyUnless, inThisPart } from '@flotilla/base/test/support/test-run';
import t, { type Test } from 'tap';
import { controlPlaneMissing } from '../../support/control-plane/control-plane.ts';
import { skipWithout } from '../../support/programs.ts';
import { cells, ciCells } from './cells.ts';
import { forbiddenRequests, startMixedCluster } from './cluster.ts';
import { runConverted } from './converted.ts';
import { compareDevicePlugins } from './device-plugins.ts';
import { checkIdentities } from './identities.ts';
import { takeTurns } from './leases.ts';
import { move, moveApiServerIn } from './moving.ts';
import { storeOddObjects } from './odd-objects.ts';
import { checkStreams } from './streams.ts';
import { addServiceCidr, checkRevisions, checkTraffic, deploy, listWorkloadPods, remove, roll } from './workload.ts';

const skip = controlPlaneMissing();
const skipVariant = fullSizeOnly.skip || skip;

for (const [name, cell] of inThisPart(Object.entries(cells))) {
  const needsAddOns = cell.dns === 'real' || cell.ingress === 'real';
  void t.test(
    name,
    { skip: fullSizeOnlyUnless(ciCells.includes(name)).skip || skip || (needsAddOns && skipWithout('add-ons')) },
    async (t) => {
      const cluster = await startMixedCluster(t, cell);
      await deploy(t, cluster);
      await roll(t, cluster, 'second');
      await checkTraffic(t, cluster);
      const podOf = async (app: string): Promise<string> =>
        (await listWorkloadPods(cluster, app))[0]?.metadata.name ?? '';
      await checkStreams(t, cluster, { web: await podOf('web'), agent: await podOf('agent') });
      await checkRevisions(t, cluster);
      await checkIdentities(t, cluster);
      await t.test(
        "a cluster that mixes Flotilla and upstream components accepts a new ServiceCIDR, and garbage-collects a deleted Deployment's pods",
        fullSizeOnly,
        (t) => Promise.all([addServiceCidr(t, cluster), remove(t, cluster)]),
      );
      t.same(forbiddenRequests(cluster), [], 'no component lacks a right');
      if (name === 'real-apiserver')
        await t.test(
          "Flotilla's API server replaces kube-apiserver in a running cluster without disturbing any pod",
          (t) => moveApiServerIn(t, cluster),
        );
      t.comment(`CPU: ${(cluster.plane.host.cpuSeconds() + cluster.worker.host.cpuSeconds()).toFixed(1)} s`);
    },
  );
}

const variants: Readonly<Record<string, (t: Test) => Promise<unknown>>> = {
  "leases-on-real: Flotilla's and the upstream scheduler and controllers hand over leadership on kube-apiserver": (t) =>
    takeTurns(t, 'real'),
  "leases-on-ours: Flotilla's and the upstream scheduler and controllers hand over leadership on Flotilla's API server":
    (t) => takeTurns(t, 'flotilla'),
  'converted: the manifests from flotilla compose convert run on upstream Kubernetes': runConverted,
  'odd-objects: randomly edited objects that kube-apiserver accepts crash no Flotilla component': storeOddObjects,
  "device-plugins: the upstream kubelet makes the device plugin calls that the test of Flotilla's kubelet expects":
    compareDevicePlugins,
  'move-in: a running cluster migrates its control plane from Kubernetes to Flotilla without replacing a pod': (t) =>
    move(t, 'in'),
  'move-out: a running cluster migrates its control plane from Flotilla to Kubernetes without replacing a pod': (t) =>
    move(t, 'out'),
};

for (const [name, run] of inThisPart(Object.entries(variants)))
  void t.test(name, { skip: skipVariant || (run === runConverted && skipWithout('add-ons')) }, run);
