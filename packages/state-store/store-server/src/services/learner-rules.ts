/**
 * Restricts the calls that a learner serves to Status, Snapshot and serializable Range. Only voters serve the other
 * calls.
 */
import { toRpcError } from '@flotilla/mvcc';
import {
  type CallContext,
  type Handlers,
  Pushed,
  type ServiceTable,
  type etcdserverpb,
  kvService,
  maintenanceService,
  pushStreamHandler,
} from '@flotilla/wire';
import type { Member } from '../member/member.ts';

type Handler = (request: unknown, context: CallContext) => unknown;

export function isLearner({ machine, settings }: Pick<Member, 'machine' | 'settings'>): boolean {
  const { self } = settings.membership;
  return (machine.store.membership.members.get(self.id) ?? self).isLearner;
}

/**
 * Wraps handlers so that, while this member is a learner, they reject every call except Status, Snapshot and
 * serializable Range.
 */
export function rejectedByLearners<T extends ServiceTable>(
  member: Pick<Member, 'machine' | 'settings'>,
  { table, handlers }: { readonly table: T; readonly handlers: Handlers<T> },
): Handlers<T> {
  const result: Record<string, unknown> = { ...handlers };
  for (const [name, method] of Object.entries(table)) {
    const handler = result[name] as Handler | Pushed<unknown, unknown> | undefined;
    if (!handler || method === maintenanceService.Status || method === maintenanceService.Snapshot) continue;
    const reject = (request: unknown): void => {
      if (!isLearner(member)) return;
      const isOwnCopy = method === kvService.Range && (request as etcdserverpb.RangeRequest).serializable;
      if (!isOwnCopy) throw toRpcError('notSupportedForLearner');
    };
    if (handler instanceof Pushed) {
      result[name] = pushStreamHandler<unknown, unknown>(async (request, sink, context) => {
        reject(request);
        await handler.handler(request, sink, context);
      });
      continue;
    }
    const rejecting: Handler = (request, context) => {
      reject(request);
      return handler(request, context);
    };
    result[name] = rejecting;
  }
  return result as Handlers<T>;
}
