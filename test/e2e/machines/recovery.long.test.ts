/**
 * End-to-end tests of `flotilla recover` and `flotilla restore`. The first test uses one server. The second uses four
 * machines, to cover old servers that come back and workers that reconnect.
 */
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import { until } from '@flotilla/base/test/support/until';
import t, { type Test } from 'tap';
import { hostsMissing, openHosts } from '../../support/hosts/hosts.ts';
import { startMachine, startMachineCluster, stateDirectory } from './machines.ts';
import { testRecovery } from './recovery.ts';

const claim = `{ apiVersion: v1, kind: PersistentVolumeClaim, metadata: { name: data },
  spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } } } }`;

async function testOneServer(t: Test): Promise<void> {
  const host = await (await openHosts(t)).add('a');
  await startMachine(host, 'init').ready();
  const marks = (): Promise<string> => host.sh('flotilla get namespaces | grep -o ^mark-. | xargs');
  const mark = (name: string): Promise<string> =>
    host.sh('echo "{apiVersion: v1, kind: Namespace, metadata: {name: $1}}" | flotilla apply -f -', name);
  await mark('mark-1');
  await host.sh('echo "$1" | flotilla apply -f -; tar -C /etc -c passwd | flotilla volume import data -', claim);
  await host.sh('echo secret >/run/passphrase; flotilla backup /run/backup </run/passphrase');
  await mark('mark-2');

  await host.start(['flotilla', 'recover', '--force', '--foreground']).printed(/^The cluster is recovered/m);
  t.equal(await marks(), 'mark-1 mark-2', 'a recovery keeps all that the server had');

  await host.sh(`flotilla leave --force --yes; rm -r ${stateDirectory}/volumes`);
  const restored = startMachine(host, 'restore', '/run/backup', '--passphrase-file=/run/passphrase');
  await restored.ready();
  t.equal(await marks(), 'mark-1', 'a restore brings back what the backup has');
  t.match(restored.daemon.output(), /claim default\/data has lost its data/, 'it names the volume that is gone');
  t.match((await host.flotilla('status')).stdout, /^! claim default\/data has lost its data/m);
  await host.sh('flotilla volume reset data');
  // The restored cluster takes a while to become healthy, because the leader election leases from the backup have to
  // expire first.
  const isWell = async (): Promise<boolean> =>
    /^All is well[^]*voter +leader/.test((await host.flotilla('status')).stdout);
  await t.resolves(until('status says that all is well', isWell));
}

void t.test(
  'a single server keeps its data through flotilla recover, and can be restored from a backup file',
  { skip: hostsMissing() },
  testOneServer,
);
void t.test(
  'status, snapshots, backup, recover and restore work in a cluster of three servers and a worker',
  { skip: fullSizeOnly.skip || hostsMissing() },
  async (t) => testRecovery(t, await startMachineCluster(await openHosts(t))),
);
