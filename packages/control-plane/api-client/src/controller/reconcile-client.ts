/** The API client of a single reconcile. It records its writes, and refuses them once the reconcile may not write. */
import { ApiError } from '@flotilla/api';
import { isRecord, stringOrEmpty, withAnySignal } from '@flotilla/base';
import { type ApiClient, clientOver } from '../client/client.ts';
import { type ResourceRef, type Write, writeAlone } from '../transport/transport.ts';

/** A write that took effect, or may have. */
export interface SentWrite {
  readonly ref: ResourceRef;
  /** The server's response. It is absent for a deletion, and if the outcome is unknown. */
  readonly response?: unknown;
}

/** The writes of one reconcile. A promise resolves with undefined if its write had no effect, and never rejects. */
export type WriteLog = Promise<SentWrite | undefined>[];

interface ReconcileClientOptions {
  readonly fieldManager: string;
  readonly writes: WriteLog;
  /** Returns a signal that is aborted when the reconcile may no longer write. It is called before each write. */
  readonly writeSignal: () => AbortSignal;
}

export function createReconcileClient(client: ApiClient, options: ReconcileClientOptions): ApiClient {
  // Batches and raw posts are left out, because they would bypass `send`.
  const { writeMany: _writeMany, post: _post, ...transport } = client.transport;
  const send = async (write: Write): Promise<unknown> => {
    const revoked = options.writeSignal();
    revoked.throwIfAborted();
    const { signal: own = revoked, dryRun = false } = write.options;
    const sending = withAnySignal([revoked, own], (signal) =>
      writeAlone(transport, { ...write, options: { ...write.options, signal } }),
    );
    if (!dryRun) options.writes.push(recordWrite(write, sending));
    try {
      return await withCallerStack(sending);
    } catch (error) {
      // The transport reports a canceled call as an unreachable server.
      throw revoked.aborted && !(error instanceof ApiError) ? revoked.reason : error;
    }
  };
  return clientOver(
    {
      ...transport,
      get: (ref, call) => withCallerStack(transport.get(ref, call)),
      list: (ref, call) => withCallerStack(transport.list(ref, call)),
      create: (ref, body, call) => send({ verb: 'create', ref, body, options: call }),
      update: (ref, body, call) => send({ verb: 'update', ref, body, options: call }),
      patch: (ref, body, call) => send({ verb: 'patch', ref, body, options: call }),
      delete: (ref, body, call) => send({ verb: 'delete', ref, body, options: call }),
    },
    { fieldManager: options.fieldManager, fence: client.fence },
  );
}

async function recordWrite({ verb, ref, body }: Write, sending: Promise<unknown>): Promise<SentWrite | undefined> {
  const named = (object: unknown): ResourceRef => {
    const metadata = isRecord(object) && isRecord(object['metadata']) ? object['metadata'] : {};
    return { ...ref, name: ref.name ?? stringOrEmpty(metadata['name']) };
  };
  try {
    const response = await sending;
    return verb === 'delete' ? { ref } : { ref: named(response), response };
  } catch (error) {
    return error instanceof ApiError && error.code < 500 ? undefined : { ref: named(body) };
  }
}

/** Makes the stack of a failed call show the line of the reconciler, instead of ten frames of the transport. */
async function withCallerStack<T>(call: Promise<T>): Promise<T> {
  try {
    return await call;
  } catch (error) {
    if (error instanceof Error) Error.captureStackTrace(error);
    throw error;
  }
}
