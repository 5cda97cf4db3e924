/**
 * Authorizes gRPC calls before their handler runs, for the methods that the store does not authorize itself. The access
 * level `caller` requires an authenticated user, and `root` requires a user with the root role. A method that is not
 * listed is not checked here.
 */
import { toRpcError } from '@flotilla/mvcc';
import {
  type CallContext,
  type Handlers,
  Pushed,
  type ServiceTable,
  etcdserverpb,
  pushStreamHandler,
} from '@flotilla/wire';
import type { Member } from '../member/member.ts';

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

type Handler = (request: unknown, context: CallContext) => unknown;

/** Wraps handlers so that they check the caller first. */
export function guardHandlers<T extends ServiceTable>(
  { authentication }: Pick<Member, 'authentication'>,
  { table, handlers, guards }: { readonly table: T; readonly handlers: Handlers<T>; readonly guards: Guards },
): Handlers<T> {
  const admit = async (access: Access, context: CallContext): Promise<void> => {
    const caller = await authentication.callerOf(context);
    const { state } = authentication;
    if (!state.enabled) return;
    const rejected = access === 'root' ? state.rejectedAdmin(caller) : caller ? undefined : 'userNameEmpty';
    if (rejected) throw toRpcError(rejected);
  };

  const result: Record<string, unknown> = { ...handlers };
  for (const [name, guard] of Object.entries(guards)) {
    const handler = result[name] as Handler | Pushed<unknown, unknown> | undefined;
    const method = table[name];
    if (!handler || !method) continue;
    const accessOf = typeof guard === 'function' ? guard : () => guard;
    if (handler instanceof Pushed) {
      result[name] = pushStreamHandler<unknown, unknown>(async (request, sink, context) => {
        await admit(accessOf(request), context);
        await handler.handler(request, sink, context);
      });
      continue;
    }
    const unary: Handler = async (request, context) => {
      await admit(accessOf(request), context);
      return await handler(request, context);
    };
    const stream: Handler = async function* (request, context): AsyncGenerator<unknown, void> {
      await admit(accessOf(request), context);
      yield* handler(request, context) as AsyncIterable<unknown>;
    };
    const slow = method.kind === 'unary' ? unary : stream;
    const guardedHandler: Handler = (request, context) =>
      (authentication.state.enabled ? slow : handler)(request, context);
    result[name] = guardedHandler;
  }
  return result as Handlers<T>;
}
