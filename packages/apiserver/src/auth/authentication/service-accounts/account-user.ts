/** Service accounts as users: their names and groups. */
import { type User, authenticated } from '../../../request/user.ts';

export interface AccountName {
  readonly namespace: string;
  readonly name: string;
}

const userPrefix = 'system:serviceaccount:';
const allAccounts = 'system:serviceaccounts';

export function accountUserName({ namespace, name }: AccountName): string {
  return `${userPrefix}${namespace}:${name}`;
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
