/**
 * Runs the deployer of one child cluster between two in-memory API servers, a parent and a child. The test writes the
 * release objects that the parent's controller would normally write.
 */
import { deepStrictEqual } from 'node:assert';
import { type KubeObject, applyPatchType } from '@flotilla/api';
import { type ObjectName, type ResourceType, createMemoryServer, unlessNotFound } from '@flotilla/api-client';
import { createManualClock, createTaskGroup, silentLogger as logger } from '@flotilla/base';
import { runDeployer } from '@flotilla/multicluster/apps';
import type { Test } from 'tap';
import type { HelmReleaseStatus, Release } from '../../dist/apps/kinds/objects.js';
import { web } from './fleet.ts';
import { noteUnabortableCalls } from './observe.ts';
import { parentKinds, servedKinds } from './parent-kinds.ts';

export const childNamespace = 'clusternet-shop';

const schema = { openAPIV3Schema: { type: 'object', 'x-kubernetes-preserve-unknown-fields': true } };

/** A CustomResourceDefinition that the child cluster serves, in the versions `v1` and `v2`. */
export const widgetDefinition = {
  apiVersion: 'apiextensions.k8s.io/v1',
  kind: 'CustomResourceDefinition',
  metadata: { name: 'widgets.example.com' },
  spec: {
    group: 'example.com',
    scope: 'Namespaced',
    names: { plural: 'widgets', kind: 'Widget' },
    versions: ['v1', 'v2'].map((name) => ({ name, served: true, storage: name === 'v1', schema })),
  },
};

/**
 * Starts in-memory API servers for a parent and a child cluster, and the deployer, which installs the parent's releases
 * in the child. Returns a client for each server, and functions that write and read releases.
 * @param type the kind of the releases that the test writes
 */
export function startDeployer<R extends Release>(t: Test, type: ResourceType<R>, helm?: string) {
  const clock = createManualClock();
  const parentServer = createMemoryServer({ clock, customKinds: parentKinds });
  const childServer = createMemoryServer({ clock, customKinds: servedKinds(widgetDefinition) });
  const [parent, child] = [parentServer.client(), childServer.client()];
  const unabortable = new Set<string>();
  const [ownParent, ownChild] = [noteUnabortableCalls(parent, unabortable), noteUnabortableCalls(child, unabortable)];
  const access = { child: ownChild, kubeconfig: () => ({ kind: 'Config' }), helm };
  const start = () => {
    const group = createTaskGroup();
    group.run('deployer', (signal) =>
      runDeployer({ parent: ownParent, namespace: childNamespace, clock, logger, signal, ...access }),
    );
    return group;
  };
  let deployer = start();
  t.teardown(async () => {
    await deployer.close();
    deepStrictEqual([...unabortable], [], 'each call of the deployer must end when the agent stops');
  });
  const releases = parent.resource(type);
  return {
    clock,
    parentServer,
    childServer,
    parent,
    child,
    access,
    async restart(): Promise<void> {
      await deployer.close();
      deployer = start();
    },
    async write(spec: object, name = 'web'): Promise<R> {
      const metadata = { namespace: childNamespace, name };
      const body = { apiVersion: 'apps.clusternet.io/v1alpha1', kind: type.kind, metadata, spec };
      return releases.patch(metadata, { type: applyPatchType, body, force: true });
    },
    status: async (name = 'web'): Promise<HelmReleaseStatus | undefined> =>
      (await releases.get({ namespace: childNamespace, name })).status,
    get: <T extends KubeObject>(wanted: ResourceType<T>, at: ObjectName = web) =>
      unlessNotFound(child.resource(wanted).get(at)),
  };
}
