/**
 * Tests the attach-detach controller, which attaches CSI volumes to the nodes of their pods and detaches them
 * afterward.
 */
import { createHash } from 'node:crypto';
import { csiDrivers, nodes, persistentVolumes, pods, volumeAttachments } from '@flotilla/api';
import { apiUnreachable } from '@flotilla/api-client';
import { OperatingError } from '@flotilla/base';
import t, { type Test } from 'tap';
import {
  createUser,
  createVolume,
  driver,
  readAttachmentNodes,
  removeUser,
  reportNode,
  runAttacher,
  volume,
} from '../support/attachments.ts';
import { type Cluster, clusterWith } from '../support/cluster.ts';
import { readEvents } from '../support/events.ts';

const merge = (body: object) => ({ type: 'application/merge-patch+json', body }) as const;
const nowhere = { attachments: [], listed: [] };
const onFirst = { attachments: ['n1'], listed: ['n1'] };
const leaving = { attachments: ['n1 leaving'], listed: [] };
const [a, b] = [
  { name: 'a', nodeName: 'n1' },
  { name: 'b', nodeName: 'n2' },
];

async function withVolume(t: Test, accessMode?: string): Promise<Cluster> {
  const cluster = await clusterWith(t, ['persistentvolume-attach-detach-controller']);
  await createVolume(cluster.client, accessMode);
  return cluster;
}

/** Starts a cluster in which the pod `a` has the volume attached and mounted on the node `n1`. */
async function withMount(t: Test): Promise<Cluster> {
  const cluster = await withVolume(t);
  await createUser(cluster.client, a);
  await after(cluster);
  await runAttacher(cluster.client);
  await after(cluster);
  await reportNode(cluster.client, 'n1', { volumesInUse: [volume] });
  return cluster;
}

async function after({ client, clock }: Cluster, seconds = 2): Promise<unknown> {
  await clock.advance(seconds * 1000);
  return await readAttachmentNodes(client);
}

t.test(
  'a Node lists a CSI volume as attached once the attacher succeeds, and the pod that uses the volume gets an Event for each attach result',
  async (t) => {
    const cluster = await withVolume(t);
    const { client } = cluster;
    await createUser(client, a);
    t.same(await after(cluster), { attachments: ['n1'], listed: [] });
    const name = `csi-${createHash('sha256').update(`disk-1${driver}n1`).digest('hex')}`;
    const attachment = await client.resource(volumeAttachments).get({ name });
    t.same(attachment.spec, { attacher: driver, nodeName: 'n1', source: { persistentVolumeName: 'disk' } });
    await client
      .resource(volumeAttachments)
      .updateStatus({ ...attachment, status: { attached: false, attachError: { message: 'no slot' } } });
    t.same(await after(cluster), { attachments: ['n1'], listed: [] });
    t.same(await readEvents(cluster, 'FailedAttachVolume'), [
      'Pod a: AttachVolume.Attach failed for volume "disk" : no slot',
    ]);
    await runAttacher(client);
    t.same(await after(cluster), onFirst);
    t.same(await readEvents(cluster, 'SuccessfulAttachVolume'), [
      'Pod a: AttachVolume.Attach succeeded for volume "disk"',
    ]);
  },
);

t.test(
  'a ReadWriteOnce volume is attached to a new node only after it is unmounted and detached from the old node',
  async (t) => {
    const cluster = await withMount(t);
    const { client } = cluster;
    await createUser(client, b);
    t.same(await after(cluster), onFirst);
    t.same(await readEvents(cluster, 'FailedAttachVolume'), [
      'Pod b: Multi-Attach error for volume "disk" Volume is already used by pod(s) a',
    ]);
    await removeUser(client, 'a');
    t.same(await after(cluster, 3600), onFirst, 'a ready node may take any time to unmount');
    await reportNode(client, 'n1', { volumesInUse: null });
    t.same(await after(cluster), leaving);
    await runAttacher(client);
    t.same(await after(cluster), { attachments: ['n2'], listed: [] });
  },
);

for (const accessMode of ['ReadWriteMany', 'ReadOnlyMany']) {
  t.test(`a ${accessMode} volume gets one VolumeAttachment for each node that needs it`, async (t) => {
    const cluster = await withVolume(t, accessMode);
    for (const user of [a, b, { ...b, name: 'c' }]) await createUser(cluster.client, user);
    t.same(await after(cluster), { attachments: ['n1', 'n2'], listed: [] });
  });
}

for (const isLost of [false, true]) {
  t.test(
    `a ReadWriteOnce volume is not attached to a second node while its first VolumeAttachment is missing from the cache${isLost ? ', even if the create response was lost' : ''}`,
    async (t) => {
      const cluster = await withVolume(t);
      const { client, server } = cluster;
      server.history.holdWatches('storage.k8s.io/volumeattachments');
      server.interceptAnswer = ({ ref }) => {
        if (isLost && ref.resource === 'volumeattachments')
          throw new OperatingError(apiUnreachable, 'the answer was lost');
      };
      await createUser(client, a);
      await after(cluster);
      server.interceptAnswer = () => undefined;
      await removeUser(client, 'a');
      await createUser(client, b);
      t.same(await after(cluster, 10), { attachments: ['n1'], listed: [] });
      server.history.releaseWatches();
      t.same(await after(cluster), { attachments: ['n2'], listed: [] });
    },
  );
}

t.test(
  'a volume is not detached while the node reports it in use, even if the cached Node does not show that yet',
  async (t) => {
    const cluster = await withMount(t);
    const { client, server } = cluster;
    await reportNode(client, 'n1', { volumesInUse: null });
    await after(cluster);
    server.history.holdWatches('/nodes');
    await reportNode(client, 'n1', { volumesInUse: [volume] });
    await removeUser(client, 'a');
    t.same(await after(cluster), onFirst);
  },
);

t.test('a mounted volume that no pod needs is force-detached from a not-ready node after six minutes', async (t) => {
  const cluster = await withMount(t);
  await reportNode(cluster.client, 'n1', { conditions: [{ type: 'Ready', status: 'Unknown' }] });
  t.same(await after(cluster, 3600), onFirst, 'never while a pod needs it');
  await removeUser(cluster.client, 'a');
  t.same(await after(cluster, 359), onFirst);
  t.same(await after(cluster), leaving);
});

t.test(
  'a mounted volume that no pod needs is detached immediately from a node with the out-of-service taint',
  async (t) => {
    const cluster = await withMount(t);
    await removeUser(cluster.client, 'a');
    t.same(await after(cluster), onFirst);
    const taints = [{ key: 'node.kubernetes.io/out-of-service', effect: 'NoExecute' }];
    await cluster.client.resource(nodes).patch({ name: 'n1' }, merge({ spec: { taints } }));
    t.same(await after(cluster), leaving);
  },
);

t.test(
  'a volume is detached from a deleted node after six minutes, even if its PersistentVolume was deleted too',
  async (t) => {
    const cluster = await withMount(t);
    await cluster.client.resource(nodes).delete({ name: 'n1' });
    await removeUser(cluster.client, 'a');
    await cluster.client.resource(persistentVolumes).delete({ name: 'disk' });
    t.same(await after(cluster, 359), { attachments: ['n1'], listed: [] });
    t.same(await after(cluster), leaving);
  },
);

t.test("a terminating pod's volume stays attached until its containers have terminated", async (t) => {
  const cluster = await withMount(t);
  const { client } = cluster;
  const at = { namespace: 'default', name: 'a' };
  const report = (state: object) => {
    const containerStatuses = [{ name: 'a', image: 'a', imageID: '', ready: false, restartCount: 0, state }];
    return client.resource(pods).patch(at, merge({ status: { containerStatuses } }), { subresource: 'status' });
  };
  await reportNode(client, 'n1', { volumesInUse: null });
  await report({ running: {} });
  await client.resource(pods).delete(at);
  t.same(await after(cluster), onFirst);
  await report({ terminated: { exitCode: 0 } });
  t.same(await after(cluster), leaving);
});

t.test(
  "a deleted VolumeAttachment is removed from the Node's status, and is recreated while a pod needs the volume",
  async (t) => {
    const cluster = await withMount(t);
    const resource = cluster.client.resource(volumeAttachments);
    for (const { metadata } of (await resource.list()).items) await resource.delete(metadata);
    t.same(await after(cluster), leaving);
    await runAttacher(cluster.client);
    t.same(await after(cluster), { attachments: ['n1'], listed: [] });
  },
);

t.test(
  'no VolumeAttachment is created if the CSIDriver needs none, or the node has not opted in to controller-managed attach',
  async (t) => {
    const cluster = await withVolume(t);
    const { client } = cluster;
    const metadata = { name: driver };
    await client
      .resource(csiDrivers)
      .create({ apiVersion: 'storage.k8s.io/v1', kind: 'CSIDriver', metadata, spec: { attachRequired: false } });
    await client.resource(nodes).patch({ name: 'n2' }, merge({ metadata: { annotations: null } }));
    await after(cluster);
    for (const user of [b, { ...a, name: 'c' }]) await createUser(client, user);
    t.same(await after(cluster), nowhere);
    await client.resource(csiDrivers).delete(metadata);
    t.same(await after(cluster), { attachments: ['n1'], listed: [] });
  },
);
