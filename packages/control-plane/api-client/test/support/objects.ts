/** Creates and changes API objects, for the tests of packages that use the in-memory API server. */
import { ApiError, type KubeObject, type Node, type Pod, nodes, pods } from '@flotilla/api';
import type { ApiClient, ObjectName, ResourceType } from '../../dist/index.js';

export function apiError(code: number, reason: string, message = reason): ApiError {
  return new ApiError({ apiVersion: 'v1', kind: 'Status', metadata: {}, status: 'Failure', code, reason, message });
}

export const mergePatch = (body: object) => ({ type: 'application/merge-patch+json', body }) as const;

export async function patchStatus(
  api: ApiClient,
  { group, version, plural }: Pick<ResourceType, 'group' | 'version' | 'plural'>,
  at: ObjectName,
  status: object,
): Promise<void> {
  await api.transport.patch(
    { group, version, resource: plural, ...at, subresource: 'status' },
    mergePatch({ status }),
    {},
  );
}

export async function setNodeReady(api: ApiClient, name: string, isReady: boolean): Promise<void> {
  const conditions = [{ type: 'Ready', status: isReady ? 'True' : 'False', message: 'a message' }];
  await patchStatus(api, nodes, { name }, { conditions });
}

export async function createReadyNode(
  api: ApiClient,
  name: string,
  metadata: object = {},
  spec: Node['spec'] = {},
): Promise<void> {
  await api.resource(nodes).create({ apiVersion: 'v1', kind: 'Node', metadata: { name, ...metadata }, spec });
  await setNodeReady(api, name, true);
}

export const ownedBy = (kind: string, controller = true) => ({
  ownerReferences: [{ apiVersion: 'apps/v1', kind, name: 'owner', uid: 'u', controller }],
});

export function createPod(
  api: ApiClient,
  name: string,
  spec: Partial<Pod['spec']>,
  metadata: object = {},
): Promise<Pod> {
  const containers = [{ name: 'main', image: 'none' }];
  return api.resource(pods).create({
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { namespace: 'default', name, ...metadata },
    spec: { containers, ...spec },
  });
}

export async function listPodNames(api: ApiClient): Promise<readonly string[]> {
  return (await api.resource(pods).list({})).items.map(({ metadata }) => metadata.name).sort();
}

export function create<T extends KubeObject>(api: ApiClient, type: ResourceType<T>, object: object): Promise<T> {
  const apiVersion = type.group === '' ? type.version : `${type.group}/${type.version}`;
  return api.resource(type).create({ apiVersion, kind: type.kind, ...object } as T);
}
