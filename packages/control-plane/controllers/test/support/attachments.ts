/** Test fixtures for a CSI volume, with functions that simulate the driver's external attacher and the kubelets. */
import {
  type Pod,
  isTerminating,
  nodes,
  persistentVolumeClaims,
  persistentVolumes,
  pods,
  volumeAttachments,
} from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';

export const driver = 'disk.example.com';
export const volume = `kubernetes.io/csi/${driver}^disk-1`;

const v1 = { apiVersion: 'v1' };
const merge = (body: object) => ({ type: 'application/merge-patch+json', body }) as const;

/**
 * Creates the nodes `n1` and `n2`, which opt in to controller-managed attachment, and the claim `data`, bound to the
 * PersistentVolume `disk`.
 */
export async function createVolume(client: ApiClient, accessMode = 'ReadWriteOnce'): Promise<void> {
  const annotations = { 'volumes.kubernetes.io/controller-managed-attach-detach': 'true' };
  const status = { conditions: [{ type: 'Ready', status: 'True' }] };
  for (const name of ['n1', 'n2']) {
    await client.resource(nodes).create({ ...v1, kind: 'Node', metadata: { name, annotations }, spec: {}, status });
  }
  const [accessModes, capacity] = [[accessMode], { storage: '1Gi' }];
  const metadata = { namespace: 'default', name: 'data' };
  const claim = await client.resource(persistentVolumeClaims).create({
    ...v1,
    kind: 'PersistentVolumeClaim',
    metadata,
    spec: { accessModes, resources: { requests: capacity }, volumeName: 'disk' },
  });
  await client.resource(persistentVolumeClaims).updateStatus({ ...claim, status: { phase: 'Bound' } });
  const claimRef = { ...metadata, uid: claim.metadata.uid };
  const spec = { accessModes, capacity, claimRef, csi: { driver, volumeHandle: 'disk-1' } };
  await client
    .resource(persistentVolumes)
    .create({ ...v1, kind: 'PersistentVolume', metadata: { name: 'disk' }, spec });
}

export function createUser(client: ApiClient, { name, nodeName }: Record<'name' | 'nodeName', string>): Promise<Pod> {
  const volumes = [{ name: 'data', persistentVolumeClaim: { claimName: 'data' } }];
  const spec = { nodeName, containers: [{ name: 'a', image: 'a' }], volumes };
  return client.resource(pods).create({ ...v1, kind: 'Pod', metadata: { namespace: 'default', name }, spec });
}

export function removeUser(client: ApiClient, name: string): Promise<unknown> {
  return client.resource(pods).delete({ namespace: 'default', name }, { gracePeriodSeconds: 0 });
}

/**
 * Simulates one pass of the CSI attacher. It marks new VolumeAttachments as attached, and removes the finalizer from
 * terminating ones.
 */
export async function runAttacher(client: ApiClient): Promise<void> {
  const resource = client.resource(volumeAttachments);
  for (const attachment of (await resource.list()).items) {
    const { metadata } = attachment;
    if (isTerminating(attachment)) await resource.patch(metadata, merge({ metadata: { finalizers: null } }));
    else if (attachment.status?.attached !== true) {
      const held = await resource.update({
        ...attachment,
        metadata: { ...metadata, finalizers: ['example.com/attacher'] },
      });
      await resource.updateStatus({ ...held, status: { attached: true } });
    }
  }
}

export function reportNode(client: ApiClient, name: string, status: object): Promise<unknown> {
  return client.resource(nodes).patch({ name }, merge({ status }), { subresource: 'status' });
}

/**
 * Returns the names of the nodes that have a VolumeAttachment, and of the nodes whose status lists the volume as
 * attached.
 */
export async function readAttachmentNodes(
  client: ApiClient,
): Promise<Record<'attachments' | 'listed', readonly string[]>> {
  const attachments = (await client.resource(volumeAttachments).list()).items;
  const listing = (await client.resource(nodes).list()).items.filter(({ status }) =>
    status?.volumesAttached?.some(({ name }) => name === volume),
  );
  return {
    attachments: attachments.map((one) => `${one.spec.nodeName}${isTerminating(one) ? ' leaving' : ''}`).sort(),
    listed: listing.map(({ metadata }) => metadata.name),
  };
}
