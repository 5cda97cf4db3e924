/**
 * Authorizes gRPC calls before their handler runs, for the methods that the store does not authorize itself. The access
 * level `caller` requires an authenticated user, and `root` requires a user with the root role. A method that is not
 * listed is not checked here.
 */
import { toRpcError } from '@flotilla/mvcc';
import { type CallContext, type Handlers, type ServiceTable, etcdserverpb } from '@flotilla/wire';
import type { Member } from '../member/member.ts';
import { type Service, withPreconditions } from './preconditions.ts';

type Access = 'caller' | 'root';

/**
 * Maps a method name to the access level that it requires, or to a function that derives the level from the request.
 */
export type Guards = Readonly<Record<string, Access | ((request: unknown) => Access)>>;

export const kvGuards: Guards = { Compact: 'root' };

/**
 * Access levels of the Lease service. LeaseKeepAlive is not listed, because its handler authorizes each renewal itself.
 */
export const leaseGuards: Guards = {
  LeaseGrant: 'caller',
  LeaseRevoke: 'caller',
  LeaseTimeToLive: 'caller',
  LeaseLeases: 'caller',
};

export const clusterGuards: Guards = {
  MemberAdd: 'root',
  MemberRemove: 'root',
  MemberUpdate: 'root',
  MemberPromote: 'root',
  MemberList: 'caller',
};

export const reflectionGuards: Guards = { ServerReflectionInfo: 'caller' };

const { GET } = etcdserverpb.AlarmRequest.AlarmAction;

export const maintenanceGuards: Guards = {
  Status: 'caller',
  Alarm: (request) => ((request as etcdserverpb.AlarmRequest).action === GET ? 'caller' : 'root'),
  Defragment: 'root',
  Hash: 'root',
  HashKV: 'root',
  Snapshot: 'root',
  MoveLeader: 'root',
  Downgrade: 'root',
};

/** Wraps handlers so that they check the caller first. */
export function guardHandlers<T extends ServiceTable>(
  { authentication }: Pick<Member, 'authentication'>,
  { table, handlers, guards }: Service<T> & { readonly guards: Guards },
): Handlers<T> {
  const admit = async (access: Access, context: CallContext): Promise<void> => {
    const caller = await authentication.callerOf(context);
    const { state } = authentication;
    if (!state.enabled) return;
    const rejected = access === 'root' ? state.rejectedAdmin(caller) : caller ? undefined : 'userNameEmpty';
    if (rejected) throw toRpcError(rejected);
  };

  return withPreconditions({ table, handlers }, (name) => {
    const guard = guards[name];
    if (!guard) return undefined;
    const accessOf = typeof guard === 'function' ? guard : () => guard;
    return (request, context) => (authentication.state.enabled ? admit(accessOf(request), context) : undefined);
  });
}
