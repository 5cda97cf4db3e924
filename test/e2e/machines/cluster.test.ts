/** Three servers and a worker on test hosts. Each module leaves the cluster as it found it, except the last. */
import t from 'tap';
import { hostsMissing, openHosts } from '../../hosts/hosts.ts';
import { testAssembly } from './assembly.ts';
import { testDataPlane } from './data-plane.ts';
import { startMachineCluster } from './machines.ts';
import { testTrust } from './trust.ts';
import { testOperations } from './operations.ts';

void t.test('three servers and a worker', { skip: hostsMissing() }, async (t) => {
  const cluster = await startMachineCluster(await openHosts(t));
  await testAssembly(t, cluster);
  await testDataPlane(t, cluster);
  await testTrust(t, cluster);
  await testOperations(t, cluster);
});
