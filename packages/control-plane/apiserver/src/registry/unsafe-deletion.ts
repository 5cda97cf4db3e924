/**
 * Removes a stored value that can't be decrypted or decoded, for the delete option
 * `ignoreStoreReadErrorWithClusterBreakingPotential`. Finalizers, preconditions and admission are skipped because they
 * need the object, so the caller needs a verb of its own, and a readable object is never removed.
 */
import {
  type DeleteOptions,
  type Status,
  type Target,
  checkDeleteOptions,
  conflict,
  deletedStatus,
  groupResourceOf,
  notFound,
} from '@flotilla/api';
import type { EtcdClient } from '@flotilla/store-client';
import { authorize } from '../authorization/authorize.ts';
import type { Authorizer } from '../authorization/authorizer.ts';
import { cachedResource } from '../cache/cached-resource.ts';
import { ifDecodable, storedVersion } from '../cache/version.ts';
import { fenceGuards } from '../elections/fence.ts';
import { requestAttributes } from '../request/attributes.ts';
import { commitWrite } from '../store/commit.ts';
import { objectKey } from '../store/keys.ts';
import type { WriteContext } from './request.ts';

/**
 * Deletes the target's stored value if it is unreadable.
 * @throws ApiError Forbidden without the verb, NotFound, or Conflict if the value is readable or changes meanwhile.
 */
export async function deleteUnreadable(
  { client, authorizer }: { readonly client: EtcdClient; readonly authorizer: Authorizer },
  target: Target,
  options: DeleteOptions,
  context: WriteContext,
): Promise<Status> {
  const { signal } = context;
  const { name } = target;
  const [key, resource] = [objectKey(target), groupResourceOf(target)];
  checkDeleteOptions(options);
  context.annotate?.('apiserver.k8s.io/unsafe-delete-ignore-read-error', '');
  const attributes = requestAttributes('delete', { target, subresource: '', fieldSelector: '', labelSelector: '' });
  await authorize(authorizer, context.user, { ...attributes, verb: 'unsafe-delete-ignore-read-errors' }, signal);

  const [kv] = (await client.kv.range({ key }, { signal })).kvs;
  if (!kv) throw notFound(resource, name);
  if (ifDecodable(() => storedVersion(cachedResource(target.kind.resource), key, kv.value, kv.modRevision)))
    throw conflict(resource, name, 'the object is decodable, so it must be deleted in the normal way');
  const operations = context.dryRun ? [] : [{ type: 'deleteRange', key } as const];
  const guards = fenceGuards(context, context.fence, { resource, name });
  const outcome = await commitWrite(client, { key, expected: kv.modRevision, guards, operations }, { signal });
  if (outcome.type === 'stale') throw conflict(resource, name);
  return deletedStatus(resource, name, '');
}
