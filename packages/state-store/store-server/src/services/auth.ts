/**
 * Implements the `etcdserverpb.Auth` service. Changes to users and roles go through the Raft log, with passwords
 * replaced by their hashes. Queries are answered from local state after a ReadIndex round. The caller's permissions are
 * checked by the code that answers each request.
 */
import { type AuthEntryType, type Caller, toWirePermissions, toRpcError } from '@flotilla/mvcc';
import { type CallContext, type Handlers, type authService, etcdserverpb } from '@flotilla/wire';
import type { Member } from '../member/member.ts';
import { requireLeader } from './require-leader.ts';
import { type ResponseHeader, createHeaderMaker, requireAnswer } from './response-header.ts';

interface Headed {
  readonly header: ResponseHeader;
}

export function authHandlers(member: Member): Handlers<typeof authService> {
  const header = createHeaderMaker(member);
  const { authentication, proposals, reads } = member;

  async function change(type: AuthEntryType, context: CallContext, body: Uint8Array): Promise<Headed> {
    const caller = await authentication.callerOf(context);
    return { header: header(requireAnswer(await proposals.submit(type, body, caller)).revision) };
  }

  /** Returns a handler that proposes the request's raw bytes as a log entry of the given type. */
  const changes = (type: AuthEntryType) => async (_request: unknown, context: CallContext) => {
    requireLeader(member, context);
    return await change(type, context, context.requestBytes);
  };

  /** Waits for a ReadIndex round, so that the local state is current, and then returns the authenticated caller. */
  async function asker(context: CallContext): Promise<Caller | undefined> {
    requireLeader(member, context);
    await reads.confirm();
    return await authentication.callerOf(context);
  }

  const headerNow = (): ResponseHeader => header(member.machine.store.revision);

  return {
    AuthEnable: changes('authEnable'),
    AuthDisable: changes('authDisable'),
    async AuthStatus(_request, context) {
      await asker(context);
      const { enabled, revision } = authentication.state;
      return { header: headerNow(), enabled, authRevision: revision };
    },
    async Authenticate({ name, password }, context) {
      requireLeader(member, context);
      await reads.confirm();
      for (;;) {
        const authRevision = await checkPassword(member, { name, password }, context);
        const token = await authentication.tokens.issue({ user: name, authRevision });
        // Return the token only if the auth revision is unchanged. Otherwise the password may have changed during the
        // check, so check it again.
        if (authRevision === authentication.state.revision) return { header: headerNow(), token };
      }
    },
    async UserAdd({ name, password, options }, context) {
      requireRoot(member, await asker(context));
      const hashedPassword = options?.no_password === true ? '' : await hashOf(member, password, context);
      const request = { name, options: options ?? null, hashedPassword };
      return await change('userAdd', context, etcdserverpb.AuthUserAddRequest.encode(request).finish());
    },
    async UserChangePassword({ name, password, hashedPassword }, context) {
      requireRoot(member, await asker(context));
      const request = {
        name,
        hashedPassword: password === '' ? hashedPassword : await hashOf(member, password, context),
      };
      const body = etcdserverpb.AuthUserChangePasswordRequest.encode(request).finish();
      return await change('userChangePassword', context, body);
    },
    UserDelete: changes('userDelete'),
    UserGrantRole: changes('userGrantRole'),
    UserRevokeRole: changes('userRevokeRole'),
    RoleAdd: changes('roleAdd'),
    RoleDelete: changes('roleDelete'),
    RoleGrantPermission: changes('roleGrantPermission'),
    RoleRevokePermission: changes('roleRevokePermission'),
    /** Returns a user's roles. Requires the root role, except that every user may look up its own record. */
    async UserGet({ name }, context) {
      const caller = await asker(context);
      const rejected = authentication.state.rejectedAdmin(caller);
      if (rejected && name !== (caller?.name ?? '')) throw toRpcError(rejected);
      const user = authentication.state.user(name);
      if (!user) throw toRpcError('userNotFound');
      return { header: headerNow(), roles: [...user.roles] };
    },
    async UserList(_request, context) {
      requireRoot(member, await asker(context));
      return { header: headerNow(), users: [...authentication.state.userNames()] };
    },
    /**
     * Returns a role's permissions. Requires the root role, except that every user may look up the roles granted to it.
     */
    async RoleGet({ role: name }, context) {
      const caller = await asker(context);
      const { state } = authentication;
      const rejected = state.rejectedAdmin(caller);
      if (rejected && state.user(caller?.name ?? '')?.roles.includes(name) !== true) throw toRpcError(rejected);
      const role = state.role(name);
      if (!role) throw toRpcError('roleNotFound');
      return { header: headerNow(), perm: toWirePermissions(role) };
    },
    async RoleList(_request, context) {
      requireRoot(member, await asker(context));
      return { header: headerNow(), roles: [...authentication.state.roleNames()] };
    },
  };
}

function requireRoot({ authentication }: Member, caller: Caller | undefined): void {
  const rejected = authentication.state.rejectedAdmin(caller);
  if (rejected) throw toRpcError(rejected);
}

async function hashOf({ authentication }: Member, password: string, context: CallContext): Promise<string> {
  return Buffer.from(await authentication.passwords.hash(password, context)).toString('base64');
}

/**
 * Verifies a user's password, and returns the auth revision at which it was verified.
 * @throws RpcError if the password is wrong.
 */
async function checkPassword(
  { authentication }: Member,
  { name, password }: { readonly name: string; readonly password: string },
  context: CallContext,
): Promise<number> {
  const { state } = authentication;
  if (!state.enabled) throw toRpcError('authNotEnabled');
  const user = state.user(name);
  if (!user) throw toRpcError('authenticationFailed');
  if (user.noPassword) throw toRpcError('passwordForNoPasswordUser');
  const { revision } = state;
  if (!(await authentication.passwords.fits(password, user.passwordHash, context)))
    throw toRpcError('authenticationFailed');
  return revision;
}
