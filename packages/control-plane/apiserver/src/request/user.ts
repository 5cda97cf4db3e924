/** Users, and the names and groups by which nodes and ServiceAccounts appear as users. */

export interface User {
  readonly name: string;
  readonly groups: readonly string[];
  /** Distinguishes users who have the same name at different times. */
  readonly uid?: string;
  /** Extra fields from the authenticator, such as the pod that a token is bound to. */
  readonly extra?: Readonly<Record<string, readonly string[]>>;
}

export interface Requester {
  /** The user that the request runs as. */
  readonly user: User;
  /** The authenticated user, if it impersonates `user`. */
  readonly impersonator: User | undefined;
}

/**
 * The name that owns the requester's leases, candidacies and fences. It is always the authenticated user: impersonation
 * lends permissions, but neither takes over another's leadership nor sheds one's own.
 */
export function electionIdentity({ user, impersonator }: Requester): string {
  return (impersonator ?? user).name;
}

export const anonymous: User = { name: 'system:anonymous', groups: ['system:unauthenticated'] };

/** Every authenticated user is in this group. */
const authenticatedGroup = 'system:authenticated';

export function authenticatedUser(
  name: string,
  groups: readonly string[],
  more: Pick<User, 'uid' | 'extra'> = {},
): User {
  return { name, groups: groups.includes(authenticatedGroup) ? groups : [...groups, authenticatedGroup], ...more };
}

// Kubelets are the users `system:node:NAME` in the group `system:nodes`.

const nodeUserPrefix = 'system:node:';
const nodesGroup = 'system:nodes';

/** The name of the node, if the user is a kubelet. */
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

/** The ServiceAccount with this user name; undefined for any other user. */
export function accountOfUserName(userName: string): AccountName | undefined {
  const match = /^system:serviceaccount:([^:]+):([^:]+)$/.exec(userName);
  return match?.[1] === undefined || match[2] === undefined ? undefined : { namespace: match[1], name: match[2] };
}

/**
 * Returns the name under which a user counts against per-user limits. A tenant can create any number of ServiceAccounts, so
 * those of a namespace count together, under the prefix of their names. The controllers' accounts in kube-system count singly.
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
