/**
 * Implements `Keys.register`. The key is written again whenever it is missing, with a new session if the old one is
 * lost. It is left alone while another process has it, so that two with one key don't overwrite each other forever.
 */
import { errorMessageOf, linkSignals, repeat } from '@flotilla/base';
import type { Compare } from '@flotilla/store-client';
import type { Registration, SessionOptions } from './api.ts';
import { onAbort } from './connection.ts';
import { checkOptions, isStoreError } from './errors.ts';
import { commit, isUnchanged } from './fence.ts';
import { followKey } from './follow.ts';
import { type Keyspace, absoluteKey } from './keyspace.ts';
import { leaseOf, openSession } from './session.ts';

export async function register<T>(
  space: Keyspace<T>,
  entry: { readonly key: string; readonly value: T },
  options: SessionOptions,
): Promise<Registration> {
  checkOptions(options, ['ttlSeconds', 'signal']);
  const { connection, fences } = space;
  const [key, value] = [absoluteKey(space, entry.key), space.codec.encode(entry.value)];
  let open = await openSession(connection, options);
  let writtenLease = 0n;

  async function write(conditions: readonly Compare[], signal: AbortSignal | undefined): Promise<void> {
    const lease = leaseOf(open.session);
    const writes = [{ type: 'put', key, value, lease } as const];
    if ((await commit(connection, { fences, conditions, writes }, signal && { signal })).succeeded)
      writtenLease = lease;
  }

  async function keep(signal: AbortSignal): Promise<void> {
    const stopListening = onAbort(signal, () => void open.session.release());
    const follow = async (): Promise<void> => {
      try {
        if (open.session.signal.aborted) open = await openSession(connection, { ...options, signal });
        signal.throwIfAborted();
        for await (const kv of followKey(connection, { key, signal: open.session.signal })) {
          const isInLostSession = kv?.lease === writtenLease && writtenLease !== leaseOf(open.session);
          if (!kv || isInLostSession) await write([isUnchanged(key, kv?.modRevision ?? 0)], signal);
        }
      } catch (error) {
        if (!isStoreError(error, 'ETCD_SESSION_LOST')) throw error;
        open.end(errorMessageOf(error));
      }
    };
    const warning = { logger: connection.logger, message: 'failed to restore a registration', fields: { key } };
    await repeat(follow, { clock: connection.clock, signal, periodMs: 0, backoff: 1000, warning });
    stopListening();
    await open.session.release();
  }

  try {
    await write([], options.signal);
  } catch (error) {
    void open.session.release();
    throw error;
  }
  const closing = new AbortController();
  const ends = [closing.signal, connection.closed, ...fences.map(({ session }) => session.signal)];
  const { signal, unlink } = linkSignals(options.signal ? [...ends, options.signal] : ends);
  const keeping = keep(signal).finally(unlink);
  const close = (): Promise<void> => {
    closing.abort();
    return keeping;
  };
  return { close, [Symbol.asyncDispose]: close };
}
