/** Implements `flotilla delete`, which deletes objects by name, selector or manifest. */
import { OperatingError, errorMessageOf } from '@flotilla/base';
import { findKind } from '@flotilla/cluster/kube';
import { type ApiClient, isNotFound, isUnreachable } from '@flotilla/api-client';
import { discoverResources, explainApiError } from '@flotilla/api-client/rest';
import type { Manifest } from '@flotilla/cluster/manifests';
import { type Scope, type Target, invalidOptionsError, qualifiedKind, resolveTargets } from './targets.ts';

export interface DeleteOptions extends Scope {
  readonly manifests: readonly Manifest[];
  readonly all?: boolean | undefined;
  readonly ignoreNotFound?: boolean;
  readonly tell: (line: string) => void;
}

/**
 * Deletes the selected objects, and continues after a failure.
 * @throws OperatingError `DELETE_FAILED` at the end, with an error for each object that could not be deleted
 */
export async function deleteObjects(client: ApiClient, args: readonly string[], options: DeleteOptions): Promise<void> {
  const { manifests, namespace, selector, all = false, tell } = options;
  const hasNames = args.length > 1 || args.some((arg) => arg.includes('/'));
  const hasFile = manifests.length > 0;
  if ([hasNames, hasFile, selector, all].filter(Boolean).length !== 1 || hasFile === args.length > 0)
    throw invalidOptionsError(
      'name the objects to delete in one way: TYPE NAME…, TYPE/NAME…, TYPE -l SELECTOR, TYPE --all, or -f FILE',
    );
  const { allVersions: resources } = await discoverResources(client);
  const targets: readonly Target[] = hasFile
    ? manifests.map((one) => ({
        resource: findKind(resources, one.apiVersion, one.kind),
        name: one.name,
        namespace: one.namespace ?? namespace,
      }))
    : resolveTargets(resources, args, { namespace, selector });
  const objects = (await Promise.all(targets.map((target) => objectsOf(client, target)))).flat();
  if (objects.length === 0) tell('No resources found');
  // By default, ignore NotFound for objects selected by a selector or `--all`, because such an object may have been
  // deleted with its owner since it was listed.
  const { ignoreNotFound = !hasNames && !hasFile } = options;
  const failures: string[] = [];
  for (const object of objects) {
    try {
      await client.resource(object.resource).delete(object, { propagationPolicy: 'Background' });
      tell(`${qualifiedKind(object.resource)} "${object.name}" deleted`);
    } catch (error) {
      if (isUnreachable(error)) throw error;
      if (!ignoreNotFound || !isNotFound(error)) failures.push(errorMessageOf(explainApiError(error)));
    }
  }
  if (failures.length > 0) throw new OperatingError('DELETE_FAILED', failures.join('\n'));
}

async function objectsOf(client: ApiClient, target: Target) {
  const { resource, namespace, name } = target;
  if (name !== undefined) return [{ resource, namespace, name }];
  const { items } = await client.resource(resource).list({ namespace, labelSelector: target.selector });
  return items.map(({ metadata }) => ({ resource, namespace, name: metadata.name }));
}
