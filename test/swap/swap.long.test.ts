/** The swap matrix: clusters of our parts and Kubernetes' run a workload. `TAP_GREP=/real-kubelet/` chooses cells. */
import { sized } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { controlPlaneMissing } from '../control-plane/control-plane.ts';
import { skipWithout } from '../tools/programs.ts';
import { allCells, ciCells } from './cells.ts';
import { forbiddenRequests, startMixedCluster } from './cluster.ts';
import { runConverted } from './converted.ts';
import { checkIdentities } from './identities.ts';
import { takeTurns } from './leases.ts';
import { move } from './moving.ts';
import { storeOddObjects } from './odd-objects.ts';
import { checkStreams } from './streams.ts';
import { addServiceCidr, checkRevisions, checkTraffic, deploy, podsOf, remove, roll } from './workload.ts';

const skip = controlPlaneMissing();
const isFull = sized({ small: false, full: true });

for (const [name, cell] of Object.entries(isFull ? allCells : ciCells)) {
  const needsAddOns = cell.dns === 'real' || cell.ingress === 'real';
  void t.test(name, { skip: skip || (needsAddOns && skipWithout('add-ons')) }, async (t) => {
    const cluster = await startMixedCluster(t, cell);
    await deploy(t, cluster);
    await roll(t, cluster, 'second');
    await checkTraffic(t, cluster);
    const podOf = async (app: string): Promise<string> => (await podsOf(cluster, app))[0]?.metadata.name ?? '';
    await checkStreams(t, cluster, { web: await podOf('web'), agent: await podOf('agent') });
    await checkRevisions(t, cluster);
    await checkIdentities(t, cluster);
    if (isFull) await Promise.all([addServiceCidr(t, cluster), remove(t, cluster)]);
    t.same(forbiddenRequests(cluster), [], 'no component lacks a right');
    t.comment(`CPU: ${(cluster.plane.host.cpuSeconds() + cluster.worker.host.cpuSeconds()).toFixed(1)} s`);
  });
}

if (isFull) {
  void t.test('leases-on-real', { skip }, (t) => takeTurns(t, 'real'));
  void t.test('leases-on-ours', { skip }, (t) => takeTurns(t, 'flotilla'));
  void t.test('converted', { skip: skip || skipWithout('add-ons') }, runConverted);
  void t.test('odd-objects', { skip }, storeOddObjects);
  void t.test('move-in', { skip }, (t) => move(t, 'in'));
  void t.test('move-out', { skip }, (t) => move(t, 'out'));
}
