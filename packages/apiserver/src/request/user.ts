/** Identifies the caller of a gRPC call. */
import type { CallContext } from '@flotilla/wire';

export interface User {
  readonly name: string;
  readonly groups: readonly string[];
  /** Distinguishes users who have the same name at different times. */
  readonly uid?: string;
  /** Other facts from the authenticator, such as the pod that a token belongs to. */
  readonly extra?: Readonly<Record<string, readonly string[]>>;
}

export const anonymous: User = { name: 'system:anonymous', groups: ['system:unauthenticated'] };

/** Every user that showed a credential is in this group too. */
const authenticatedGroup = 'system:authenticated';

export function authenticated(name: string, groups: readonly string[], more: Pick<User, 'uid' | 'extra'> = {}): User {
  return { name, groups: groups.includes(authenticatedGroup) ? groups : [...groups, authenticatedGroup], ...more };
}

export function isAnonymous(user: User): boolean {
  return user === anonymous;
}

/** The name of a gRPC call's user. @throws RpcError when there is none, or it may not do this. */
export type Identify = (context: CallContext) => Promise<string>;

/** As `Identify`, for what concerns one election. */
export type IdentifyCandidate = (context: CallContext, election: Uint8Array) => Promise<string>;
