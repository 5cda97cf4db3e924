/** Tests `WaitForFirstConsumer` PVCs when the cluster changes after a volume is chosen but before the pod is bound. */
import {
  type PersistentVolume,
  csiDrivers,
  nodes,
  persistentVolumeClaims,
  persistentVolumes,
  pods,
  storageClasses,
} from '@flotilla/api';
import t, { type Test } from 'tap';
import { cluster } from './support/cluster.ts';
import { node, pod } from './support/objects.ts';

const data = { namespace: 'default', name: 'data' };
const hostname = 'kubernetes.io/hostname';
const noProvisioner = 'kubernetes.io/no-provisioner';

/**
 * Starts a cluster with two nodes and an unbound PVC named `data`, whose StorageClass uses `WaitForFirstConsumer` and
 * the given provisioner.
 */
async function waitingClaim(t: Test, provisioner: string) {
  const fixture = await cluster(t);
  const { client, run } = fixture;
  const asked = { accessModes: ['ReadWriteOnce'], storageClassName: 'late' };
  for (const name of ['a', 'b']) await client.resource(nodes).create(node(name));
  await client.resource(storageClasses).create({
    apiVersion: 'storage.k8s.io/v1',
    kind: 'StorageClass',
    metadata: { name: 'late' },
    provisioner,
    volumeBindingMode: 'WaitForFirstConsumer',
  });
  await client.resource(persistentVolumeClaims).create({
    apiVersion: 'v1',
    kind: 'PersistentVolumeClaim',
    metadata: data,
    spec: { ...asked, resources: { requests: { storage: '1Gi' } } },
  });
  return {
    ...fixture,
    /** Creates an available PersistentVolume called `name`, which only the node of the same name can access. */
    async offer(name: string, spec: Partial<PersistentVolume['spec']> = {}): Promise<void> {
      const nodeSelectorTerms = [{ matchExpressions: [{ key: hostname, operator: 'In', values: [name] }] }];
      const source = { local: { path: '/disk' }, nodeAffinity: { required: { nodeSelectorTerms } } };
      const made = await client.resource(persistentVolumes).create({
        apiVersion: 'v1',
        kind: 'PersistentVolume',
        metadata: { name },
        spec: { ...asked, ...source, capacity: { storage: '1Gi' }, ...spec },
      });
      await client.resource(persistentVolumes).updateStatus({ ...made, status: { phase: 'Available' } });
    },
    /** Creates a pod that uses the PVC. If `on` is given, the pod is restricted to that node. */
    async use(name: string, on?: string): Promise<void> {
      const volumes = [{ name: 'v', persistentVolumeClaim: { claimName: 'data' } }];
      await client
        .resource(pods)
        .create(pod(name, { volumes, nodeSelector: on === undefined ? {} : { [hostname]: on } }));
      await run(500);
    },
    /** Binds the PVC to a volume, as the volume controller would. */
    async bindTo(volumeName: string): Promise<void> {
      const body = { metadata: { annotations: { 'pv.kubernetes.io/bind-completed': 'yes' } }, spec: { volumeName } };
      await client.resource(persistentVolumeClaims).patch(data, { type: 'application/merge-patch+json', body });
      await run(2000);
    },
  };
}

t.test('the scheduler can shut down while a pod is waiting for its volume to be bound', async (t) => {
  const { offer, use, stop, place } = await waitingClaim(t, noProvisioner);
  await offer('a');
  await use('user');
  await stop();
  t.equal(await place('user'), '');
});

for (const provisioner of [noProvisioner, 'example.com/disks']) {
  t.test(
    `while the scheduler is binding a PVC for one pod, it does not choose a different volume for a second pod that shares the PVC (provisioner ${provisioner})`,
    async (t) => {
      const { hold, offer, use, place, run } = await waitingClaim(t, provisioner);
      if (provisioner === noProvisioner) for (const name of ['a', 'b']) await offer(name);
      await run(100);
      const release = hold(({ ref }) => ref.resource.startsWith('persistentvolume'));
      await use('first', 'a');
      await use('second', 'b');
      release();
      t.match(await place('second'), /1 node\(s\) didn't find available persistent volumes/);
    },
  );
}

t.test(
  'the scheduler chooses no other volume for a PVC that a PersistentVolume already reserves with claimRef',
  async (t) => {
    const { offer, use, place } = await waitingClaim(t, noProvisioner);
    await offer('a', { claimRef: data });
    await offer('b');
    await use('user', 'b');
    t.match(await place('user'), /1 node\(s\) didn't find available persistent volumes/);
  },
);

t.test(
  'a pod is rescheduled when its PVC is bound to a volume that the originally chosen node cannot access',
  async (t) => {
    const { offer, use, bindTo, place } = await waitingClaim(t, noProvisioner);
    await offer('a');
    await use('user');
    await offer('b');
    await bindTo('b');
    t.equal(await place('user'), 'b');
  },
);

t.test('a pod is not bound to a node that was deleted while the pod waited for its volume', async (t) => {
  const { client, offer, use, bindTo, place } = await waitingClaim(t, noProvisioner);
  await offer('a');
  await use('user');
  await client.resource(nodes).delete({ name: 'a' });
  await bindTo('a');
  t.match(await place('user'), /didn't match PersistentVolume's node affinity/);
});

t.test(
  'a pod that lacks storage capacity is retried when the CSIDriver that enables capacity tracking is deleted',
  async (t) => {
    const { client, run, use, place } = await waitingClaim(t, 'disks');
    const metadata = { name: 'disks' };
    await client
      .resource(csiDrivers)
      .create({ apiVersion: 'storage.k8s.io/v1', kind: 'CSIDriver', metadata, spec: { storageCapacity: true } });
    await use('user', 'a');
    t.match(await place('user'), /did not have enough free storage/);
    await client.resource(csiDrivers).delete(metadata);
    await run(200);
    const { annotations } = (await client.resource(persistentVolumeClaims).get(data)).metadata;
    t.equal(annotations?.['volume.kubernetes.io/selected-node'], 'a');
  },
);

t.test('a pod is not scheduled while its PVC awaits its data after a restore', async (t) => {
  const { client, offer, use, bindTo, place, run } = await waitingClaim(t, noProvisioner);
  const mark = (value: 'true' | null) => {
    const body = { metadata: { annotations: { 'flotilla.dev/awaiting-data': value } } };
    return client.resource(persistentVolumeClaims).patch(data, { type: 'application/merge-patch+json', body });
  };
  await mark('true');
  await offer('a');
  await bindTo('a');
  await use('user');
  t.not(await place('user'), 'a');
  await mark(null);
  await run(2000);
  t.equal(await place('user'), 'a');
});
