/** Implements the `etcdserverpb.Watch` service by connecting each call to a stream of the member's watch hub. */
import { type Clock, errorMessageOf, createLock } from '@flotilla/base';
import { type WatchStream, toRpcError } from '@flotilla/mvcc';
import {
  type CallContext,
  type Handlers,
  RpcError,
  StatusCode,
  type etcdserverpb,
  pushStreamHandler,
  type watchService,
} from '@flotilla/wire';
import type { Member } from '../member/member.ts';
import { endWithoutLeader, requireLeader } from './require-leader.ts';

/**
 * Bytes that a gRPC message may have on top of `--max-request-bytes`. The sum is also the size above which watch
 * responses are fragmented.
 */
export const messageOverheadBytes = 512 * 1024;

export function watchHandlers(member: Member, clock: Clock): Handlers<typeof watchService> {
  const { membership, maxRequestBytes } = member.settings;
  const ids = { clusterId: membership.clusterId, memberId: membership.self.id };
  return {
    Watch: pushStreamHandler((requests, sink, context) => {
      requireLeader(member, context);
      let stopWaiting = (): void => undefined;
      const stream = member.machine.watchHub.openStream({
        header: () => ({ ...ids, raftTerm: member.raft.term }),
        maxFragmentBytes: maxRequestBytes + messageOverheadBytes,
        sink,
        onClose: () => stopWaiting(),
      });
      const close = (error?: unknown): void => stream.close(error === undefined ? undefined : errorOf(error));
      stopWaiting = endWithoutLeader({ member, clock }, context, () => close(toRpcError('noLeader')));
      context.signal.addEventListener('abort', () => close(), { once: true });
      if (context.signal.aborted) return close();
      // The watches continue after the client has closed its side of the stream.
      requests.forEach(guardWatch(member, stream, context)).catch(close);
    }),
  };
}

function errorOf(error: unknown): Error {
  return error instanceof Error ? error : new Error(errorMessageOf(error));
}

type WatchRequest = etcdserverpb.WatchRequest.$Properties;
type CreateRequest = etcdserverpb.WatchCreateRequest.$Properties;

/**
 * Maximum number of watch requests queued while the caller is being authenticated. The stream of a client that sends
 * more is closed.
 */
const maxWaiting = 4096;

/**
 * Returns a function that forwards a watch call's requests to the stream in order, and rejects watches on keys that the
 * caller may not read. It forwards synchronously while authentication is disabled.
 */
function guardWatch(
  { authentication }: Pick<Member, 'authentication'>,
  stream: Pick<WatchStream, 'receive' | 'close'>,
  context: CallContext,
): (request: WatchRequest) => void {
  let waiting = 0;
  const inOrder = createLock();

  const rejectionOf = async ({ key, range_end }: CreateRequest): Promise<string | undefined> => {
    try {
      const caller = await authentication.callerOf(context);
      const keys = { key: key?.length ? key : Buffer.of(0), range_end: range_end ?? null };
      const rejected = authentication.state.rejectedKeys(caller, keys, 'read');
      return rejected && statusText(toRpcError(rejected));
    } catch (error) {
      if (error instanceof RpcError) return statusText(error);
      throw error;
    }
  };
  const receive = async (request: WatchRequest): Promise<void> => {
    const create = request.create_request;
    stream.receive(request, create ? await rejectionOf(create) : undefined);
  };
  const fail = (error: unknown): void => stream.close(error instanceof Error ? error : toRpcError('serverStopped'));

  return (request) => {
    if (waiting === 0 && !authentication.state.enabled) return stream.receive(request);
    if (waiting >= maxWaiting) return fail(toRpcError('busy'));
    waiting++;
    void inOrder(() => receive(request).catch(fail)).finally(() => waiting--);
  };
}

/** Formats a gRPC error as Go does, because etcd clients expect that text in a watch's cancel reason. */
function statusText({ status, message }: RpcError): string {
  const name = Object.entries(StatusCode).find(([, code]) => code === status)?.[0] ?? 'UNKNOWN';
  const words = name.split('_').map((word) => word.charAt(0) + word.slice(1).toLowerCase());
  return `rpc error: code = ${words.join('')} desc = ${message}`;
}
