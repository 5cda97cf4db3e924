/** Defines the `User` type, and the user names and groups under which nodes and ServiceAccounts authenticate. */

export interface User {
  readonly name: string;
  readonly groups: readonly string[];
  /** A unique id that distinguishes users who have had the same name at different times. */
  readonly uid?: string;
  /** Extra fields from the authenticator, such as the pod that a token is bound to. */
  readonly extra?: Readonly<Record<string, readonly string[]>>;
}

export interface Requester {
  /** The user that the request runs as. */
  readonly user: User;
  /** The authenticated user, if that user is impersonating `user`. Otherwise undefined. */
  readonly impersonator: User | undefined;
}

/**
 * Returns the user name that owns the requester's leases, candidacies and fencing tokens in leader elections. This is
 * always the authenticated user, so impersonation grants permissions but cannot be used to take over another user's
 * leadership or to keep writing after losing one's own.
 */
export function electionIdentity({ user, impersonator }: Requester): string {
  return (impersonator ?? user).name;
}

export const anonymous: User = { name: 'system:anonymous', groups: ['system:unauthenticated'] };

/** Every authenticated user is in this group, unless its credential makes it anonymous. */
const authenticatedGroup = 'system:authenticated';

export function authenticatedUser(
  name: string,
  groups: readonly string[],
  more: Pick<User, 'uid' | 'extra'> = {},
): User {
  const isSettled =
    name === anonymous.name || groups.some((group) => group === authenticatedGroup || anonymous.groups.includes(group));
  return { name, groups: isSettled ? groups : [...groups, authenticatedGroup], ...more };
}

// Kubelets are the users `system:node:NAME` in the group `system:nodes`.

const nodeUserPrefix = 'system:node:';
const nodesGroup = 'system:nodes';

/** Returns the node name if the user is a kubelet, and otherwise undefined. */
export function nodeNameOf({ name, groups }: User): string | undefined {
  if (!groups.includes(nodesGroup) || !name.startsWith(nodeUserPrefix)) return undefined;
  return name.slice(nodeUserPrefix.length) || undefined;
}

/** True for a kubelet credential with an empty node name, which the per-node rules could not restrict. */
export function isNamelessNode({ name, groups }: User): boolean {
  return name === nodeUserPrefix && groups.includes(nodesGroup);
}

// ServiceAccounts are the users `system:serviceaccount:NAMESPACE:NAME`.

export interface AccountName {
  readonly namespace: string;
  readonly name: string;
}

const accountUserPrefix = 'system:serviceaccount:';
const allAccounts = 'system:serviceaccounts';

export function accountUserName({ namespace, name }: AccountName): string {
  return `${accountUserPrefix}${namespace}:${name}`;
}

/** Returns the namespace and name of the ServiceAccount with this user name, or undefined for any other user. */
export function accountOfUserName(userName: string): AccountName | undefined {
  const match = /^system:serviceaccount:([^:]+):([^:]+)$/.exec(userName);
  return match?.[1] === undefined || match[2] === undefined ? undefined : { namespace: match[1], name: match[2] };
}

/**
 * Returns the name under which a user is counted for per-user limits. A tenant can create any number of
 * ServiceAccounts, so all ServiceAccounts of a namespace are counted together, under their common name prefix. Those in
 * kube-system, which the controllers use, are counted individually.
 */
export function limitedName(userName: string): string {
  const namespace = accountOfUserName(userName)?.namespace;
  return namespace === undefined || namespace === 'kube-system' ? userName : accountUserName({ namespace, name: '' });
}

export function accountGroups(namespace: string): readonly string[] {
  return [allAccounts, `${allAccounts}:${namespace}`];
}

export function accountUser(account: AccountName, more: Pick<User, 'uid' | 'extra'>): User {
  return authenticatedUser(accountUserName(account), accountGroups(account.namespace), more);
}
