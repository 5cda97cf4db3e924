/** Turns an authorization decision into a Forbidden error, with Kubernetes' wording. */
import { ApiError, forbidden, internalError } from '@flotilla/api';
import {
  type Attributes,
  type PathAttributes,
  type ResourceAttributes,
  groupResource,
  qualifiedResource,
} from '../request/attributes.ts';
import type { User } from '../request/user.ts';
import type { Authorizer } from './authorizer.ts';

/**
 * Authorizes a request.
 * @returns the reason for allowing the request, which may be empty.
 * @throws ApiError Forbidden if the request is not allowed, or InternalError if an authorizer failed.
 */
export async function authorize(
  authorizer: Authorizer,
  user: User,
  attributes: Attributes,
  signal: AbortSignal,
): Promise<string> {
  const { verdict, reason, problem } = await authorizer.allows(user, attributes, signal);
  if (verdict === 'allowed') return reason;
  // An authorizer failed and none denied the request. Return an internal error instead of Forbidden, because a retry
  // may succeed.
  if (problem !== undefined) throw internalError(problem);
  const why = reason === '' ? '' : `: ${reason}`;
  if (attributes.type === 'resource') throw forbiddenResource(user, attributes, why);
  throw forbiddenPath(user, attributes, why);
}

export function forbiddenResource(user: User, attributes: ResourceAttributes, why = ''): ApiError {
  const { verb, group, namespace, name } = attributes;
  const scope = namespace === '' ? 'at the cluster scope' : `in the namespace ${JSON.stringify(namespace)}`;
  const what = `resource ${JSON.stringify(qualifiedResource(attributes))} in API group ${JSON.stringify(group)}`;
  const detail = `User ${JSON.stringify(user.name)} cannot ${verb} ${what} ${scope}${why}`;
  return forbidden(groupResource(attributes), name, detail);
}

function forbiddenPath(user: User, { verb, path }: PathAttributes, why: string): ApiError {
  const message = `forbidden: User ${JSON.stringify(user.name)} cannot ${verb} path ${JSON.stringify(path)}${why}`;
  return new ApiError({
    kind: 'Status',
    apiVersion: 'v1',
    metadata: {},
    status: 'Failure',
    message,
    reason: 'Forbidden',
    details: {},
    code: 403,
  });
}
