/**
 * Test helpers for the packages that assemble clusters: a fast-forwarding clock, polling, and builders for API objects.
 */
import { ApiError, type Node, type Pod, nodes, pods } from '@flotilla/api';
import type { ApiClient, ObjectName, ResourceType } from '@flotilla/api-client';
import { type Clock, type ManualClock, createManualClock, silentLogger, systemClock } from '@flotilla/base';
import type { AdminClients, ComponentContext } from '../../dist/manager/component.js';

/**
 * Returns a manual clock that automatically jumps ahead for every timer of up to 2 s, so that a polling loop reaches
 * its deadline without real waiting.
 */
export function createHurriedClock(): ManualClock {
  const manual = createManualClock(undefined, () => Promise.resolve());
  let last = Promise.resolve();
  const after: Clock['after'] = (delayMs, callback) => {
    const dueMs = manual.monotonicMs() + delayMs;
    const timer = manual.after(delayMs, callback);
    if (delayMs > 2_000) return timer;
    const jump = setImmediate(() => {
      last = last.then(() => manual.advance(Math.max(0, dueMs - manual.monotonicMs())));
    });
    return {
      cancel() {
        clearImmediate(jump);
        timer.cancel();
      },
    };
  };
  return Object.assign(Object.create(manual) as ManualClock, { after });
}

export function apiError(code: number, reason: string, message = reason): ApiError {
  return new ApiError({ apiVersion: 'v1', kind: 'Status', metadata: {}, status: 'Failure', code, reason, message });
}

export const mergePatch = (body: object) => ({ type: 'application/merge-patch+json', body }) as const;

/** Returns a minimal component context. If `api` is given, it is shared as the administrator's API client. */
export function componentContext(api?: ApiClient, more: Partial<ComponentContext> = {}): ComponentContext {
  const shared = api ? { admin: { api } as AdminClients } : {};
  return { env: {}, clock: systemClock, logger: () => silentLogger, shared, ...more };
}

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
