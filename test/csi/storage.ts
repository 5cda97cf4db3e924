/** The objects of a test with the drivers of `driver.ts`. Each node has a namespace of its own name. */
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
import { until } from '../e2e/support/until.ts';

export interface CsiNode {
  /** An administrator's. */
  readonly api: ApiClient;
  readonly name: string;
  /** Has a shell and BusyBox. */
  readonly image: string;
  /** The two arguments of `driver.ts`. */
  readonly kubeletDirectory: string;
  readonly driverDirectory: string;
  /** The path at which the test finds a file of the node. */
  path(pathOnNode: string): string;
  /** Ends the kubelet and not its pods, and starts it again. */
  restartKubelet(meanwhile: () => Promise<unknown>): Promise<void>;
}

export interface Call {
  readonly driver: string;
  readonly method: string;
  readonly request?: Readonly<Record<string, unknown>>;
}

export const repository = fileURLToPath(new URL('../../', import.meta.url));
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
  await until(`${name} is bound`, async () => (await claims.get({ namespace, name })).status?.phase === 'Bound');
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
  /** Runs in the volume, as user 1000 with the fsGroup 2000. */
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

/** A pod like that of any driver's DaemonSet, except that it takes its program from the machine. */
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
  const command = ['/driver-node', join(repository, 'dist-test/csi/driver.js'), kubeletDirectory, driverDirectory];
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
    100,
  );
}

export async function readAttachments({ api, name }: CsiNode) {
  return (await api.resource(volumeAttachments).list()).items.filter(({ spec }) => spec.nodeName === name);
}

/** Stands in for the driver's attacher. */
export async function attach(node: CsiNode): Promise<void> {
  await until('the controller asks for an attachment', async () => (await readAttachments(node)).length > 0);
  const status = { attached: true, attachmentMetadata: { device: '/dev/test' } };
  for (const { metadata } of await readAttachments(node)) {
    await node.api
      .resource(volumeAttachments)
      .patch({ name: metadata.name }, merge({ status }), { subresource: 'status' });
  }
}

/** Makes the kubelet sync a pod now, and not within a minute. */
export async function touchPod({ api, name: namespace }: CsiNode, name: string): Promise<void> {
  await api
    .resource(pods)
    .patch({ namespace, name }, merge({ metadata: { annotations: { touched: String(performance.now()) } } }));
}
