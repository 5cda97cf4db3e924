/** Identifies the caller of a gRPC call, and checks its permissions. */
import { badRequest, unauthorized } from '@flotilla/api';
import type { CallContext } from '@flotilla/wire';
import { type Attributes, electionPath, electionsPath } from '../request/attributes.ts';
import type { Authenticator } from '../authentication/authenticator.ts';
import { callCredentials } from '../authentication/credentials.ts';
import type { Authorizer } from '../authorization/authorizer.ts';
import { authorize } from '../authorization/authorize.ts';
import { type Identify, type IdentifyCandidate, type User, isAnonymous } from '../request/user.ts';
import { rpcErrorOf } from './api-call.ts';

interface Allowed {
  readonly user: User;
  readonly reason: string;
}

export interface Callers {
  /** The caller: at once where a certificate names it. @throws ApiError Unauthorized for one without a credential that is good. */
  known(context: CallContext): User | Promise<User>;
  /** The caller, if it may do this, and why. @throws ApiError. */
  allowed(context: CallContext, attributes: Attributes): Promise<Allowed>;
  /** The name of a caller that may hold leases. @throws RpcError. */
  readonly leaseHolder: Identify;
  /** The name of a caller that may stand in this election. @throws RpcError. */
  readonly campaigner: IdentifyCandidate;
  /** The name of a caller that may know who leads. @throws RpcError. */
  readonly observer: Identify;
}

export interface CallersOptions {
  readonly authenticator: Authenticator;
  readonly authorizer: Authorizer;
  readonly onBug: (error: unknown) => void;
}

export function createCallers({ authenticator, authorizer, onBug }: CallersOptions): Callers {
  /** A call's credential is checked once, even if several steps ask for the user. */
  const judged = new WeakMap<CallContext, User | Promise<User>>();
  const known = (context: CallContext): User | Promise<User> => {
    const user = judged.get(context) ?? authenticator.authenticate(callCredentials(context), context.signal);
    if (user instanceof Promise) {
      // A call may end before anybody waits for this.
      user.catch(() => undefined);
    } else if (isAnonymous(user)) throw unauthorized();
    judged.set(context, user);
    return user;
  };
  const allowed = async (context: CallContext, attributes: Attributes): Promise<Allowed> => {
    const user = await known(context);
    // Refuse impersonation: otherwise the call would run with the caller's own rights, although the caller expects
    // those of another user.
    if (context.metadata('impersonate-user') !== undefined) throw badRequest('impersonation is served over REST only');
    return { user, reason: await authorize(authorizer, user, attributes, context.signal) };
  };
  const identify = async (context: CallContext, verb: string, path: string): Promise<string> => {
    try {
      return (await allowed(context, { type: 'path', verb, path })).user.name;
    } catch (error) {
      throw rpcErrorOf(error, onBug);
    }
  };
  return {
    known,
    allowed,
    leaseHolder: (context) => identify(context, 'lease', electionsPath),
    campaigner: (context, election) => identify(context, 'campaign', electionPath(Buffer.from(election).toString())),
    observer: (context) => identify(context, 'get', electionsPath),
  };
}
