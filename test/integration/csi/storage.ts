/**
 * Creates the API objects for tests that use the CSI drivers in `driver.ts`. The objects for each node are in a
 * namespace with the node's name.
 */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import {
  type CSIDriverSpec,
  type PersistentVolume,
  type Pod,
  type PodSpec,
  type Volume,
  csiDrivers,
  namespaces,
  persistentVolumeClaims,
  persistentVolumes,
  pods,
  secrets,
  serviceAccounts,
  storageClasses,
  volumeAttachments,
} from '@flotilla/api';
import { type ApiClient, unlessNotFound } from '@flotilla/api-client';
import { until } from '@flotilla/base/test/support/until';

export interface CsiNode {
  /** An API client with administrator permissions. */
  readonly api: ApiClient;
  readonly name: string;
  /** The image for the test's pods. It must have a shell and BusyBox. */
  readonly image: string;
  /** The kubelet's directory on the node. It and `driverDirectory` are the two arguments of `driver.ts`. */
  readonly kubeletDirectory: string;
  readonly driverDirectory: string;
  /** Converts a path on the node to the path at which the test process can access that file. */
  path(pathOnNode: string): string;
  /** Stops the kubelet while its pods keep running, awaits `meanwhile`, and starts the kubelet again. */
  restartKubelet(meanwhile: () => Promise<unknown>): Promise<void>;
}

export interface Call {
  readonly driver: string;
  readonly method: string;
  readonly request?: Readonly<Record<string, unknown>>;
}

export const repository = fileURLToPath(new URL('../../../', import.meta.url));
export const merge = (body: object) => ({ type: 'application/merge-patch+json', body }) as const;

export function readDriverCalls({ path, driverDirectory }: CsiNode): readonly Call[] {
  const file = path(join(driverDirectory, 'calls'));
  const lines = existsSync(file) ? readFileSync(file, 'utf8').split('\n').slice(0, -1) : [];
  return lines.map((line) => JSON.parse(line) as Call);
}

export async function createDriverObjects(api: ApiClient): Promise<void> {
  const { apiVersion } = csiDrivers;
  const specs: Readonly<Record<string, CSIDriverSpec>> = {
    'disk.test': { podInfoOnMount: true, tokenRequests: [{ audience: 'vault' }] },
    'scratch.test': { attachRequired: false, podInfoOnMount: true, volumeLifecycleModes: ['Persistent', 'Ephemeral'] },
  };
  for (const [name, spec] of Object.entries(specs)) {
    await api.resource(csiDrivers).create({ apiVersion, kind: 'CSIDriver', metadata: { name }, spec });
  }
  const storageClass = { metadata: { name: 'disks' }, provisioner: 'disk.test', allowVolumeExpansion: true };
  await api.resource(storageClasses).create({ apiVersion, kind: 'StorageClass', ...storageClass });
}

export async function createNamespace({ api, name: namespace }: CsiNode): Promise<void> {
  await api
    .resource(namespaces)
    .create({ apiVersion: 'v1', kind: 'Namespace', metadata: { name: namespace }, spec: {} });
  await api
    .resource(serviceAccounts)
    .create({ apiVersion: 'v1', kind: 'ServiceAccount', metadata: { namespace, name: 'app' } });
  for (const name of ['stage', 'publish', 'expand']) {
    await api
      .resource(secrets)
      .create({ apiVersion: 'v1', kind: 'Secret', metadata: { namespace, name }, stringData: { key: `for ${name}` } });
  }
}

/** Creates the PersistentVolume `NODE-NAME`, and the claim `NAME` that is bound to it. */
export async function createClaim(
  { api, name: namespace }: CsiNode,
  name: string,
  spec: PersistentVolume['spec'],
): Promise<void> {
  const [volumeName, storageClassName, storage] = [`${namespace}-${name}`, 'disks', { storage: '1Gi' }];
  const volume = { ...spec, storageClassName, capacity: storage };
  await api
    .resource(persistentVolumes)
    .create({ apiVersion: 'v1', kind: 'PersistentVolume', metadata: { name: volumeName }, spec: volume });
  const claims = api.resource(persistentVolumeClaims);
  const claim = { accessModes: spec.accessModes ?? [], storageClassName, volumeName, resources: { requests: storage } };
  await claims.create({ apiVersion: 'v1', kind: 'PersistentVolumeClaim', metadata: { namespace, name }, spec: claim });
  await until(`${name} is bound`, async () => (await claims.get({ namespace, name })).status?.phase, {
    equals: 'Bound',
  });
}

function createPod({ api, name: nodeName }: CsiNode, name: string, spec: PodSpec): Promise<Pod> {
  const common = {
    nodeName,
    hostNetwork: true,
    restartPolicy: 'Never',
    serviceAccountName: 'app',
    automountServiceAccountToken: false,
    tolerations: [{ operator: 'Exists' }],
  };
  return api
    .resource(pods)
    .create({ apiVersion: 'v1', kind: 'Pod', metadata: { namespace: nodeName, name }, spec: { ...common, ...spec } });
}

export interface Workload {
  readonly source: Omit<Volume, 'name'>;
  /** A shell script that runs in the volume's directory, as user 1000 with fsGroup 2000. */
  readonly script: string;
}

export function createWorkload(node: CsiNode, name: string, { source, script }: Workload): Promise<Pod> {
  const volumeMounts = [{ name: 'data', mountPath: '/data' }];
  return createPod(node, name, {
    terminationGracePeriodSeconds: 1,
    securityContext: { runAsUser: 1000, fsGroup: 2000 },
    containers: [{ name: 'main', image: node.image, command: ['sh', '-ec', `cd /data; ${script}`], volumeMounts }],
    volumes: [{ name: 'data', ...source }],
  });
}

/**
 * Creates the pod that runs the CSI drivers. It resembles the pod of a typical driver DaemonSet, except that it mounts
 * its program from the host.
 */
export function createDriverPod(node: CsiNode): Promise<Pod> {
  const { image, kubeletDirectory, driverDirectory } = node;
  const libraries = image === 'none' ? [] : ['/usr', '/lib', '/lib64'].filter((path) => existsSync(path));
  const shared = ['pods', 'plugins'].map((name) => join(kubeletDirectory, name));
  const paths = [
    ...[...shared, join(kubeletDirectory, 'plugins_registry')].map((path) => ({ path, type: 'Directory' })),
    { path: driverDirectory, type: 'DirectoryOrCreate' },
    ...[repository, process.execPath, ...libraries].map((path) => ({ path, type: '' })),
  ];
  const volumeMounts = paths.map(({ path, type }, index) => ({
    name: `v${index}`,
    mountPath: path === process.execPath ? '/driver-node' : path,
    readOnly: type === '',
    mountPropagation: shared.includes(path) ? 'Bidirectional' : 'None',
  }));
  const command = [
    '/driver-node',
    join(repository, 'dist-test/integration/csi/driver.js'),
    kubeletDirectory,
    driverDirectory,
  ];
  return createPod(node, 'driver', {
    containers: [{ name: 'main', image, command, securityContext: { privileged: true }, volumeMounts }],
    volumes: paths.map((hostPath, index) => ({ name: `v${index}`, hostPath })),
  });
}

export function readPod({ api, name: namespace }: CsiNode, name: string): Promise<Pod | undefined> {
  return unlessNotFound(api.resource(pods).get({ namespace, name }));
}

export function podReaches(node: CsiNode, name: string, phase: 'Running' | 'Succeeded' | 'gone'): Promise<void> {
  return until(
    `${name} on ${node.name} is ${phase}`,
    async () => {
      const pod = await readPod(node, name);
      if (pod?.status?.phase === 'Failed' && phase !== 'gone') throw new Error(JSON.stringify(pod.status));
      return (pod ? pod.status?.phase : 'gone') === phase;
    },
    { pauseMs: 100 },
  );
}

export async function readAttachments({ api, name }: CsiNode) {
  return (await api.resource(volumeAttachments).list()).items.filter(({ spec }) => spec.nodeName === name);
}

/** Waits for the node's VolumeAttachments and marks them as attached, as the driver's external attacher would. */
export async function attach(node: CsiNode): Promise<void> {
  await until('the controller asks for an attachment', async () => (await readAttachments(node)).length > 0);
  const status = { attached: true, attachmentMetadata: { device: '/dev/test' } };
  for (const { metadata } of await readAttachments(node)) {
    await node.api
      .resource(volumeAttachments)
      .patch({ name: metadata.name }, merge({ status }), { subresource: 'status' });
  }
}

/** Changes an annotation of a pod, so that the kubelet syncs the pod immediately instead of up to a minute later. */
export async function touchPod({ api, name: namespace }: CsiNode, name: string): Promise<void> {
  await api
    .resource(pods)
    .patch({ namespace, name }, merge({ metadata: { annotations: { touched: String(performance.now()) } } }));
}
