/** Users, and the names and groups by which nodes and ServiceAccounts appear as users. */

export interface User {
  readonly name: string;
  readonly groups: readonly string[];
  /** Distinguishes users who have the same name at different times. */
  readonly uid?: string;
  /** Other facts from the authenticator, such as the pod that a token belongs to. */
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

/** Every user that showed a credential is in this group too. */
const authenticatedGroup = 'system:authenticated';

export function authenticated(name: string, groups: readonly string[], more: Pick<User, 'uid' | 'extra'> = {}): User {
  return { name, groups: groups.includes(authenticatedGroup) ? groups : [...groups, authenticatedGroup], ...more };
}

// Kubelets as users: `system:node:NAME`, in the group of the nodes.

const nodeUserPrefix = 'system:node:';
const nodesGroup = 'system:nodes';

/** The node that a user speaks for. */
export function nodeNameOf({ name, groups }: User): string | undefined {
  if (!groups.includes(nodesGroup) || !name.startsWith(nodeUserPrefix)) return undefined;
  return name.slice(nodeUserPrefix.length) || undefined;
}

/** Whether this is a kubelet's credential without a node name. The rules for single nodes could not restrict it. */
export function isNamelessNode({ name, groups }: User): boolean {
  return name === nodeUserPrefix && groups.includes(nodesGroup);
}

// Service accounts as users: their names and groups.

export interface AccountName {
  readonly namespace: string;
  readonly name: string;
}

const accountUserPrefix = 'system:serviceaccount:';
const allAccounts = 'system:serviceaccounts';

export function accountUserName({ namespace, name }: AccountName): string {
  return `${accountUserPrefix}${namespace}:${name}`;
}

/** The account that a user name stands for; undefined for any other user. */
export function accountOfUserName(userName: string): AccountName | undefined {
  const match = /^system:serviceaccount:([^:]+):([^:]+)$/.exec(userName);
  return match?.[1] === undefined || match[2] === undefined ? undefined : { namespace: match[1], name: match[2] };
}

export function accountGroups(namespace: string): readonly string[] {
  return [allAccounts, `${allAccounts}:${namespace}`];
}

export function accountUser(account: AccountName, more: Pick<User, 'uid' | 'extra'>): User {
  return authenticated(accountUserName(account), accountGroups(account.namespace), more);
}
