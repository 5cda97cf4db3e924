import t from 'tap';
import { hostsMissing, openHosts } from '../../hosts/hosts.ts';
import { startMachineCluster } from './machines.ts';
import { testRecovery } from './recovery.ts';

void t.test('day two, and disasters', { skip: hostsMissing() }, async (t) => {
  await testRecovery(t, await startMachineCluster(await openHosts(t)));
});
