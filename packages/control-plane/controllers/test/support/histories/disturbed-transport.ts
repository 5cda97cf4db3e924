/**
 * A transport between a controller manager and the API server that injects faults. A write can fail with a conflict, or
 * be applied and lose its response.
 */
import { conflict } from '@flotilla/api';
import { type MemoryServer, type ResourceRef, type Transport, apiUnreachable } from '@flotilla/api-client';
import { OperatingError } from '@flotilla/base';
import type { QuietElections } from './quiet-elections.ts';

export type Disturbances = Record<'conflict' | 'lost answer' | 'kill', number>;

export interface DisturbedOptions {
  readonly elections: QuietElections;
  readonly disturbances: Disturbances;
  /** Kills the controller manager that uses this transport. */
  readonly kill: () => void;
  /**
   * A set in which the transport records the `group/resource` of every collection that the controller manager lists.
   */
  readonly listed: Set<string>;
}

export function disturbedTransport(server: MemoryServer, options: DisturbedOptions): Transport {
  const { elections, disturbances, kill, listed } = options;
  let isClosed = false;
  const { transport } = server.client();
  const disturbed = async <T>(ref: ResourceRef, isUpdate: boolean, write: () => Promise<T>): Promise<T> => {
    if (ref.resource === 'leases' || ref.resource === 'events') return await write();
    if (isUpdate && disturbances.conflict > 0) {
      disturbances.conflict--;
      throw conflict({ group: ref.group, resource: ref.resource }, ref.name ?? '', 'somebody else was faster');
    }
    const answer = await write();
    if (disturbances.kill > 0 && --disturbances.kill === 0) kill();
    else if (disturbances['lost answer'] > 0) disturbances['lost answer']--;
    else return answer;
    throw new OperatingError(apiUnreachable, 'the answer was lost');
  };
  return {
    ...transport,
    elections: elections.serviceFor({ isDead: () => isClosed }),
    list(ref, listOptions) {
      listed.add(`${ref.group}/${ref.resource}`);
      return transport.list(ref, listOptions);
    },
    close() {
      isClosed = true;
      transport.close();
    },
    create: (ref, body, call) => disturbed(ref, false, () => transport.create(ref, body, call)),
    update: (ref, body, call) => disturbed(ref, true, () => transport.update(ref, body, call)),
    patch: (ref, patch, call) => disturbed(ref, true, () => transport.patch(ref, patch, call)),
    delete: (ref, body, call) => disturbed(ref, false, () => transport.delete(ref, body, call)),
  };
}
