/** Impersonation (`kubectl --as`): a user needs the verb `impersonate` for each name, group and other attribute that it takes over. */
import { badRequest } from '@flotilla/api';
import type { HttpRequest } from '@flotilla/wire';
import type { ResourceAttributes } from '../request/attributes.ts';
import type { Authorizer } from '../authorization/authorizer.ts';
import { authorize } from '../authorization/authorize.ts';
import { type User, accountGroups, accountOfUserName, anonymous } from '../request/user.ts';
import { type DistinctHeaders, headerExtra } from '../request/header-extra.ts';

const authenticatedGroup = 'system:authenticated';
const unauthenticatedGroup = 'system:unauthenticated';

interface Wish {
  readonly name: string;
  readonly uid: string;
  readonly groups: readonly string[];
  readonly extra: Readonly<Record<string, readonly string[]>>;
}

/** The user as whom the request runs: the caller, or the user that the caller impersonates. @throws ApiError Forbidden, BadRequest. */
export function actingUser(
  authorizer: Authorizer,
  caller: User,
  request: HttpRequest,
  signal: AbortSignal,
): User | Promise<User> {
  for (const header in request.headers) if (header.startsWith('impersonate-')) return impersonated();
  return caller;

  async function impersonated(): Promise<User> {
    const wish = wishOf(request.headersDistinct);
    if (wish.name === '') {
      throw badRequest('requested groups, a uid or extra fields without impersonating a user');
    }
    for (const attributes of rightsFor(wish)) await authorize(authorizer, caller, attributes, signal);
    const account = accountOfUserName(wish.name);
    const groups = wish.groups.length === 0 && account ? accountGroups(account.namespace) : wish.groups;
    const known = groups.includes(authenticatedGroup) || groups.includes(unauthenticatedGroup);
    const own = wish.name === anonymous.name ? unauthenticatedGroup : authenticatedGroup;
    return {
      name: wish.name,
      groups: known ? groups : [...groups, own],
      ...(wish.uid !== '' && { uid: wish.uid }),
      ...(Object.keys(wish.extra).length > 0 && { extra: wish.extra }),
    };
  }
}

function wishOf(headers: DistinctHeaders): Wish {
  const first = (name: string): string => headers[name]?.[0] ?? '';
  return {
    name: first('impersonate-user'),
    uid: first('impersonate-uid'),
    groups: (headers['impersonate-group'] ?? []).filter((group) => group !== ''),
    extra: headerExtra(headers, ['impersonate-extra-']),
  };
}

function rightsFor({ name, uid, groups, extra }: Wish): readonly ResourceAttributes[] {
  const right = (resource: string, more: Partial<ResourceAttributes>): ResourceAttributes => {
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
    account ? right('serviceaccounts', account) : right('users', { name }),
    ...groups.map((group) => right('groups', { name: group })),
    ...Object.entries(extra).flatMap(([key, values]) =>
      values.map((value) => right('userextras', { ...identity, subresource: key, name: value })),
    ),
    ...(uid === '' ? [] : [right('uids', { ...identity, name: uid })]),
  ];
}
