/**
 * Builds the fence (fencing token) of a leader that holds only a Lease object. Flotilla's API server accepts a write
 * with such a fence while the Lease shows the same term. Other API servers ignore the fence.
 */
import { type Lease, leaseOfTerm, termOfLease } from '@flotilla/api';
import { ApiError } from './errors.ts';
import { type Fence, type Transport, type Write, writeAlone } from './transport.ts';

/** Returns the fence of the term that a stored Lease shows. */
export function leaseFenceOf(lease: Lease): Fence {
  return { key: Buffer.from(termOfLease(lease)), createRevision: Number(lease.metadata.resourceVersion) };
}

export const leaseOfFence = ({ key }: Fence): ReturnType<typeof leaseOfTerm> =>
  leaseOfTerm(Buffer.from(key).toString());

/**
 * Wraps a transport so that a write is resent without its fence if the server rejects the fence as malformed, as
 * Flotilla 0.1.0 does. Such a server may run beside newer ones during an upgrade.
 */
export function withOptionalFence(transport: Transport): Transport {
  const send = (write: Write): Promise<unknown> =>
    writeAlone(transport, write).catch((error: unknown) => {
      if (!(error instanceof ApiError) || !error.message.endsWith('is not the key of a candidate')) throw error;
      return writeAlone(transport, { ...write, options: { ...write.options, fence: undefined } });
    });
  const { writeMany: _, ...unbatched } = transport;
  return {
    ...unbatched,
    create: (ref, body, options) => send({ verb: 'create', ref, body, options }),
    update: (ref, body, options) => send({ verb: 'update', ref, body, options }),
    patch: (ref, body, options) => send({ verb: 'patch', ref, body, options }),
    delete: (ref, body, options) => send({ verb: 'delete', ref, body, options }),
  };
}
