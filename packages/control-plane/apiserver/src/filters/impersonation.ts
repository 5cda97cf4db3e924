/**
 * Implements impersonation (`kubectl --as`). The caller needs the `impersonate` verb for the user name and for each
 * group, UID and extra value that it impersonates.
 *
 * A caller without that verb may still impersonate for single requests ("constrained impersonation"). It then needs
 * `impersonate:MODE` for the identity, and `impersonate-on:MODE:VERB` for the request. The mode is the type of the
 * identity: `user-info`, `serviceaccount`, `arbitrary-node`, or `associated-node` for the node of the caller's pod.
 */
import { badRequest } from '@flotilla/api';
import { type DistinctHeaders, headerExtra } from '@flotilla/wire';
import type { Attributes, ResourceAttributes } from '../request/attributes.ts';
import { type Authorizer, mastersGroup } from '../authorization/authorizer.ts';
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
  if (requested.name === '') throw badRequest('requested groups, a uid or extra fields without impersonating a user');
  for (const attributes of requiredPermissions(requested)) await authorize(authorizer, caller, attributes, signal);
  return completedUser(requested);
}

interface Constrained {
  readonly caller: User;
  readonly headers: DistinctHeaders;
  /** The request that the caller wants to make as the other user. */
  readonly request: Attributes;
  readonly signal: AbortSignal;
}

/** Returns the impersonated user if a mode of constrained impersonation allows this one request. */
export async function impersonateFor(
  authorizer: Authorizer,
  { caller, headers, request, signal }: Constrained,
): Promise<User | undefined> {
  const requested = requestedUser(headers);
  const node = /^system:node:(.+)$/su.exec(requested.name)?.[1];
  const allowsAll = async (permissions: readonly Attributes[]): Promise<boolean> => {
    for (const one of permissions)
      if ((await authorizer.allows(caller, one, signal)).verdict !== 'allowed') return false;
    return true;
  };
  for (const mode of constrainedModes(caller, requested, node)) {
    const ofNode = { resource: 'nodes', name: mode === 'associated-node' ? '*' : (node ?? '') };
    const identity = requiredPermissions(requested).map((one) => ({
      ...one,
      verb: `impersonate:${mode}`,
      group: 'authentication.k8s.io',
      ...(node !== undefined && ofNode),
    }));
    if (await allowsAll([{ ...request, verb: `impersonate-on:${mode}:${request.verb}` }, ...identity]))
      return completedUser(node === undefined ? requested : { ...requested, groups: ['system:nodes'] });
  }
  return undefined;
}

/** A node or a ServiceAccount can be impersonated only by its name, and the group `system:masters` never. */
function constrainedModes(
  caller: User,
  { name, uid, groups, extra }: Required<User>,
  node: string | undefined,
): readonly string[] {
  const extras = Object.entries(extra);
  if (node === undefined && !accountOfUserName(name)) {
    const isValid = extras.every(([key, values]) => /^[^/A-Z]+\/[^A-Z]+$/u.test(key) && !values.includes(''));
    return isValid && !groups.includes(mastersGroup) ? ['user-info'] : [];
  }
  if (uid !== '' || groups.length + extras.length > 0) return [];
  if (node === undefined) return ['serviceaccount'];
  const nodes = caller.extra?.['authentication.kubernetes.io/node-name'] ?? [];
  const isAssociated = accountOfUserName(caller.name) !== undefined && nodes.length === 1 && nodes[0] === node;
  return isAssociated ? ['associated-node', 'arbitrary-node'] : ['arbitrary-node'];
}

/** Adds the groups that every user of this type has. */
function completedUser(requested: Required<User>): User {
  const { name, uid, extra } = requested;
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
