/**
 * Implements impersonation (`kubectl --as`). The caller needs the `impersonate` verb for the user name and for each
 * group, UID and extra value that it impersonates.
 */
import { badRequest } from '@flotilla/api';
import { type DistinctHeaders, headerExtra } from '@flotilla/wire';
import type { ResourceAttributes } from '../request/attributes.ts';
import type { Authorizer } from '../authorization/authorizer.ts';
import { authorize } from '../authorization/authorize.ts';
import { type User, accountGroups, accountOfUserName, anonymous } from '../request/user.ts';

const authenticatedGroup = 'system:authenticated';
const unauthenticatedGroup = 'system:unauthenticated';

/**
 * Returns true for an `Impersonate-*` header.
 * @param name the header name in lowercase.
 */
export function isImpersonationHeader(name: string): boolean {
  return name.startsWith('impersonate-');
}

/**
 * Authorizes the impersonation that the headers request, and returns the impersonated user.
 * @throws ApiError Forbidden if the caller lacks a permission, or BadRequest if the headers name no user.
 */
export async function impersonate(
  authorizer: Authorizer,
  caller: User,
  headers: DistinctHeaders,
  signal: AbortSignal,
): Promise<User> {
  const requested = requestedUser(headers);
  const { name, uid, extra } = requested;
  if (name === '') throw badRequest('requested groups, a uid or extra fields without impersonating a user');
  for (const attributes of requiredPermissions(requested)) await authorize(authorizer, caller, attributes, signal);
  const account = accountOfUserName(name);
  const groups = requested.groups.length === 0 && account ? accountGroups(account.namespace) : requested.groups;
  const hasImplicitGroup = groups.includes(authenticatedGroup) || groups.includes(unauthenticatedGroup);
  const implicitGroup = name === anonymous.name ? unauthenticatedGroup : authenticatedGroup;
  return {
    name,
    groups: hasImplicitGroup ? groups : [...groups, implicitGroup],
    ...(uid !== '' && { uid }),
    ...(Object.keys(extra).length > 0 && { extra }),
  };
}

function requestedUser(headers: DistinctHeaders): Required<User> {
  const first = (name: string): string => headers[name]?.[0] ?? '';
  return {
    name: first('impersonate-user'),
    uid: first('impersonate-uid'),
    groups: (headers['impersonate-group'] ?? []).filter((group) => group !== ''),
    extra: headerExtra(headers, ['impersonate-extra-']),
  };
}

function requiredPermissions({ name, uid, groups, extra }: Required<User>): readonly ResourceAttributes[] {
  const permission = (resource: string, more: Partial<ResourceAttributes>): ResourceAttributes => {
    return {
      type: 'resource',
      verb: 'impersonate',
      group: '',
      resource,
      subresource: '',
      namespace: '',
      name: '',
      ...more,
    };
  };
  const identity = { group: 'authentication.k8s.io' };
  const account = accountOfUserName(name);
  return [
    account ? permission('serviceaccounts', account) : permission('users', { name }),
    ...groups.map((group) => permission('groups', { name: group })),
    ...Object.entries(extra).flatMap(([key, values]) =>
      values.map((value) => permission('userextras', { ...identity, subresource: key, name: value })),
    ),
    ...(uid === '' ? [] : [permission('uids', { ...identity, name: uid })]),
  ];
}
