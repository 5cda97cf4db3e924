/**
 * The namespace controller. It deletes the content of a terminating namespace and then removes the `kubernetes`
 * finalizer, which completes the deletion. Status conditions and an Event report what blocks the deletion.
 */
import { type Namespace, namespaceFinalizer, namespaces, timestamp } from '@flotilla/api';
import { type ApiClient, keyOf, unlessNotFound } from '@flotilla/api-client';
import { blockedDeletions } from '../framework/blocked-deletions.ts';
import type { ControllerDefinition } from '../framework/controller.ts';
import { contentConditions, troublesText } from './conditions.ts';
import { type Content, deleteContent, isEmpty, withOverduePods } from './content.ts';

/**
 * Interval in milliseconds for rechecking a terminating namespace. Its objects can take time to disappear, because of
 * grace periods and finalizers.
 */
const recheckMs = 500;

export const namespaceController: ControllerDefinition = {
  name: 'namespace-controller',
  serviceAccount: 'namespace-controller',
  workers: 5,
  reads: [namespaces],
  register(context) {
    const { caches, client, clock, enqueueOn } = context;
    const blocked = blockedDeletions(context);
    enqueueOn(namespaces, (namespace) =>
      namespace.metadata.deletionTimestamp === undefined ? [] : [keyOf(namespace)],
    );
    return async (key, signal) => {
      const namespace = caches.of(namespaces).get(key);
      if (!namespace || namespace.metadata.deletionTimestamp === undefined) return undefined;
      if (!namespace.spec.finalizers?.includes(namespaceFinalizer)) return undefined;
      const content = withOverduePods(await deleteContent(client, key, signal), namespace, clock.wallMs());
      if (isEmpty(content)) return await finalize(client, namespace, signal);
      await blocked.tell(namespace, troublesText(content), signal);
      await tellRemaining(client, { namespace, content, now: timestamp(clock.wallMs()) }, signal);
      return { requeueAfterMs: recheckMs };
    };
  },
};

async function finalize(client: ApiClient, namespace: Namespace, signal: AbortSignal): Promise<undefined> {
  const finalizers = (namespace.spec.finalizers ?? []).filter((name) => name !== namespaceFinalizer);
  const finalized = { ...namespace, spec: { ...namespace.spec, finalizers } };
  const { name } = namespace.metadata;
  await unlessNotFound(client.resource(namespaces).subresource('finalize').update({ name }, finalized, { signal }));
}

interface Remaining {
  readonly namespace: Namespace;
  readonly content: Content;
  readonly now: string;
}

async function tellRemaining(
  client: ApiClient,
  { namespace, content, now }: Remaining,
  signal: AbortSignal,
): Promise<void> {
  const known = namespace.status?.conditions ?? [];
  const conditions = contentConditions(known, content, now);
  if (conditions === known) return;
  const told = { ...namespace, status: { ...namespace.status, conditions } };
  await unlessNotFound(client.resource(namespaces).updateStatus(told, { signal }));
}
