/** Builds the objects of dynamic resource allocation and of gang scheduling for tests. */
import { type Kind, type KubeObject, builtinKinds, resourceClaims } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { pod } from './objects.ts';

export const driver = 'gpu.example.com';
const apiVersion = 'resource.k8s.io/v1';

export const gpuClass = (spec = {}, name = 'gpu') => ({
  apiVersion,
  kind: 'DeviceClass',
  metadata: { name },
  spec: { selectors: [{ cel: { expression: `device.driver == "${driver}"` } }], ...spec },
});

/** Returns `count` devices named gpu-0 and so on. `more` adds fields to each. */
export const gpus = (count: number, more: (index: number) => object = () => ({})) =>
  Array.from({ length: count }, (_, i) => ({ name: `gpu-${i}`, ...more(i) }));

export const slice = (nodeName: string, devices: readonly object[] | undefined, spec = {}, name = nodeName) => ({
  apiVersion,
  kind: 'ResourceSlice',
  metadata: { name },
  spec: { driver, nodeName, pool: { name: nodeName, generation: 1, resourceSliceCount: 1 }, devices, ...spec },
});

export const exactly = (name: string, more = {}) => ({ name, exactly: { deviceClassName: 'gpu', ...more } });

export const claim = (name: string, devices: object = { requests: [exactly('gpu')] }) => ({
  apiVersion,
  kind: 'ResourceClaim',
  metadata: { name, namespace: 'default' },
  spec: { devices },
});

export const claiming = (name: string, draft = {}, claimName = name) =>
  pod(name, { resourceClaims: [{ name: 'gpu', resourceClaimName: claimName }], ...draft });

/** Returns a pod and its claim for `count` GPUs. */
export const withGpus = (name: string, count: number, draft = {}) => [
  claim(name, { requests: [exactly('gpu', { count })] }),
  claiming(name, draft),
];

export const gang = (name: string, minCount: number, spec = {}) => ({
  apiVersion: 'scheduling.k8s.io/v1beta1',
  kind: 'PodGroup',
  metadata: { name, namespace: 'default' },
  spec: { schedulingPolicy: { gang: { minCount } }, ...spec },
});

export const inGroup = (podGroupName: string) => ({ schedulingGroup: { podGroupName } });

export async function create(client: ApiClient, ...objects: unknown[]) {
  for (const object of objects.flat(Infinity) as KubeObject[])
    await client.resource(builtinKinds.byType(object) as Kind).create(object);
}

export const readClaim = (client: ApiClient, name: string) =>
  client.resource(resourceClaims).get({ namespace: 'default', name });

/** Returns a claim's devices as `pool/device`. */
export async function devicesOf(client: ApiClient, name: string) {
  const { status } = await readClaim(client, name);
  return (status?.allocation?.devices?.results ?? []).map(({ pool, device }) => `${pool}/${device}`);
}

/** Deallocates a claim, as the controller does once its pods are gone. */
export async function deallocate(client: ApiClient, name: string) {
  await client.resource(resourceClaims).updateStatus({ ...(await readClaim(client, name)), status: {} });
}
