/** Test fixtures for ResourceClaims and ResourceSlices, and a function that allocates devices as a scheduler would. */
import {
  type Pod,
  type PodResourceClaim,
  pods,
  resourceClaimTemplates,
  resourceClaims,
  resourceSlices,
  type resourceV1 as v1,
} from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';

const apiVersion = 'resource.k8s.io/v1';
const driver = 'gpu.example.com';
const spec = { devices: { requests: [{ name: 'gpu', exactly: { deviceClassName: 'gpu' } }] } };

export const protection = 'resource.kubernetes.io/delete-protection';
export const at = (name: string) => ({ namespace: 'default', name });
export const fromTemplate: PodResourceClaim = { name: 'gpu', resourceClaimTemplateName: 'gpu' };
export const shared: PodResourceClaim = { name: 'gpu', resourceClaimName: 'shared' };

export function createTemplate(client: ApiClient): Promise<unknown> {
  const metadata = { name: '', labels: { team: 'a' } };
  return client
    .resource(resourceClaimTemplates)
    .create({ apiVersion, kind: 'ResourceClaimTemplate', metadata: at('gpu'), spec: { metadata, spec } });
}

export function createClaim(client: ApiClient, name = 'shared'): Promise<v1.ResourceClaim> {
  return client.resource(resourceClaims).create({ apiVersion, kind: 'ResourceClaim', metadata: at(name), spec });
}

export function createPod(client: ApiClient, name: string, entry: PodResourceClaim, nodeName?: string): Promise<Pod> {
  const containers = [{ name: 'a', image: 'a' }];
  return client.resource(pods).create({
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: at(name),
    spec: { containers, nodeName, resourceClaims: [entry] },
  });
}

export function finishPod(client: ApiClient, name: string): Promise<Pod> {
  const patch = { type: 'application/merge-patch+json', body: { status: { phase: 'Succeeded' } } } as const;
  return client.resource(pods).patch(at(name), patch, { subresource: 'status' });
}

interface Allocation {
  readonly tolerations?: readonly v1.DeviceToleration[];
  readonly reservedFor?: readonly v1.ResourceClaimConsumerReference[];
  readonly finalizers?: readonly string[];
}

/**
 * Allocates the device `gpu-0` to the claim as a scheduler does: it first adds the finalizer and then writes the
 * status.
 */
export async function allocate(
  client: ApiClient,
  claim: v1.ResourceClaim,
  { tolerations, reservedFor, finalizers = [protection] }: Allocation = {},
): Promise<void> {
  const held = await client.resource(resourceClaims).update({ ...claim, metadata: { ...claim.metadata, finalizers } });
  const results = [{ request: 'gpu', driver, pool: 'pool', device: 'gpu-0', tolerations }];
  await client
    .resource(resourceClaims)
    .updateStatus({ ...held, status: { allocation: { devices: { results } }, reservedFor } });
}

/** Creates or replaces a ResourceSlice in the pool named `pool`, with one device that has the given taints. */
export function putSlice(
  client: ApiClient,
  taints: readonly v1.DeviceTaint[],
  { generation = 1, device = 'gpu-0' } = {},
): Promise<v1.ResourceSlice> {
  const metadata = { name: `slice-${generation}` };
  const pool = { name: 'pool', generation, resourceSliceCount: 1 };
  const body = {
    apiVersion,
    kind: 'ResourceSlice',
    metadata,
    spec: { driver, pool, allNodes: true, devices: [{ name: device, taints }] },
  };
  return client.resource(resourceSlices).patch(metadata, { type: 'application/apply-patch+yaml', body });
}
