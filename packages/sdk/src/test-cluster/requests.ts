/**
 * The kinds that the test cluster itself reads and writes. They are plain values,
 * so that `flotilla/cluster` does not bundle their definitions a second time.
 */
import type { Event, Namespace, Node, Pod, ServiceAccount } from '@flotilla/api';
import { type ResourceType, isNotFound } from '@flotilla/api-client';
import { throwExplained } from '@flotilla/api-client/rest';

const core = { group: '', version: 'v1', namespaced: true };
export const events: ResourceType<Event> = { ...core, kind: 'Event', plural: 'events' };
export const namespaces: ResourceType<Namespace> = {
  ...core,
  kind: 'Namespace',
  plural: 'namespaces',
  namespaced: false,
};
export const nodes: ResourceType<Node> = { ...core, kind: 'Node', plural: 'nodes', namespaced: false };
export const pods: ResourceType<Pod> = { ...core, kind: 'Pod', plural: 'pods' };
export const serviceAccounts: ResourceType<ServiceAccount> = {
  ...core,
  kind: 'ServiceAccount',
  plural: 'serviceaccounts',
};
export const definitions: ResourceType = {
  group: 'apiextensions.k8s.io',
  version: 'v1',
  kind: 'CustomResourceDefinition',
  plural: 'customresourcedefinitions',
  namespaced: false,
};

/** Returns the result of a call, or undefined if the object does not exist. Other errors are explained. */
export function ifFound<T>(call: Promise<T>): Promise<T | undefined> {
  return call.catch((error: unknown) => (isNotFound(error) ? undefined : throwExplained(error)));
}
