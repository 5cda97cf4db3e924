/**
 * Restricts the calls that a learner serves to Status, Snapshot and serializable Range. Only voters serve the other
 * calls.
 */
import { toRpcError } from '@flotilla/mvcc';
import { type Handlers, type ServiceTable, type etcdserverpb, kvService, maintenanceService } from '@flotilla/wire';
import type { Member } from '../member/member.ts';
import { type Service, withPreconditions } from './preconditions.ts';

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
  service: Service<T>,
): Handlers<T> {
  return withPreconditions(service, (name) => {
    const method = service.table[name];
    if (method === maintenanceService.Status || method === maintenanceService.Snapshot) return undefined;
    return (request) => {
      if (!isLearner(member)) return;
      const isOwnCopy = method === kvService.Range && (request as etcdserverpb.RangeRequest).serializable;
      if (!isOwnCopy) throw toRpcError('notSupportedForLearner');
    };
  });
}
