/**
 * Runs one member of a store that spans several processes. The member has a worker thread (`member-thread.ts`), and needs
 * nothing from the application's thread, so a blocked application delays neither heartbeats nor other clients.
 */
import { Worker } from 'node:worker_threads';
import { OperatingError, endAfter, endAll, markHandled, unlessAborted } from '@flotilla/base';
import { memberThreadUrl } from './host.ts';
import { buildMemberFlags } from './member-flags.ts';
import type { EmbeddedMember, StartMemberOptions } from './member-options.ts';
import type { ThreadCalls, ThreadData, ThreadReply, ThreadRequest } from './member-thread.ts';

/** Starts a member, and resolves when it votes and serves clients. If the start fails, nothing is left running. */
export async function startMember(options: StartMemberOptions): Promise<EmbeddedMember> {
  const { call, terminate } = startThread({ flags: buildMemberFlags(options), logLevel: options.logLevel ?? 'warn' });
  const stopped = endAll([() => call('run'), terminate]);
  markHandled(stopped);
  const close = async (): Promise<void> => {
    // The thread may end before it answers, and `stopped` reports any failure.
    await Promise.allSettled([call('close'), stopped]);
  };
  try {
    const clientUrl = await unlessAborted(call('ready'), options.signal);
    return {
      clientUrl,
      stopped,
      status: () => call('status'),
      addMember: (peerUrl) => call('addMember', peerUrl),
      removeMember: (peerUrl) => call('removeMember', peerUrl),
      close,
      [Symbol.asyncDispose]: close,
    };
  } catch (error) {
    if (options.signal?.aborted !== true) await stopped;
    return await endAfter(error, [close]);
  }
}

function startThread(workerData: ThreadData) {
  // The application's own flags, such as loaders and `--input-type`, are not meant for this thread.
  // Node must not track its descriptors: the file thread closes some of them, and Node would close their numbers again.
  const options = { workerData, execArgv: [], trackUnmanagedFds: false };
  const worker = new Worker(memberThreadUrl, options);
  const pending = new Map<number, { resolve(value: unknown): void; reject(error: unknown): void }>();
  let lastId = 0;
  let hasExited = false;
  const stoppedError = (): Error => new OperatingError('MEMBER_STOPPED', `${workerData.flags.name} has stopped`);
  const rejectAll = (error: unknown): void => {
    hasExited = true;
    for (const caller of pending.values()) caller.reject(error);
    pending.clear();
  };
  worker.on('error', rejectAll).on('exit', () => rejectAll(stoppedError()));
  worker.on('message', ({ id, value, failure }: ThreadReply) => {
    if (failure) pending.get(id)?.reject(new OperatingError(failure.code, failure.message));
    else pending.get(id)?.resolve(value);
    pending.delete(id);
  });
  const call = <Name extends keyof ThreadCalls>(name: Name, argument = '') =>
    new Promise((resolve, reject) => {
      if (hasExited) throw stoppedError();
      worker.postMessage({ id: ++lastId, name, argument } satisfies ThreadRequest, []);
      pending.set(lastId, { resolve, reject });
    }) as ReturnType<ThreadCalls[Name]>;
  return { call, terminate: async () => void (await worker.terminate()) };
}
