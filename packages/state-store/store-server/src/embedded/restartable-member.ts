/** Wraps a member of an embedded store so that it can be stopped and then restarted with the same data and ports. */
import { dirname } from 'node:path';
import { OperatingError, endAfter } from '@flotilla/base';
import { type Store as Member, startStore as startMember } from '../store.ts';
import type { StoreOptions } from '../system-environment.ts';
import type { StoreMember } from './options.ts';
import { withLostDataRemedy } from './store-directory.ts';

export interface RestartableMember {
  readonly member: StoreMember;
  /** Returns the member's current Raft term, or 0 while the member is stopped. */
  term(): number;
  /** Closes the member, and refuses any further restart. */
  closeForGood(): Promise<void>;
}

/**
 * Wraps a running member so that it can be restarted.
 * @param first the running member, which was started with `options`
 */
export function restartableMember(first: Member, options: StoreOptions): RestartableMember {
  const { name } = options.settings;
  const clientUrls = first.clientUrls;
  const settings = { ...options.settings, listenClientUrls: clientUrls, advertiseClientUrls: clientUrls };
  let current = first;
  let isRunning = true;
  let isClosedForGood = false;
  let restarting: Promise<void> | undefined;
  /**
   * Resolves when a restart has opened the member's data and ports. Without a quorum, that can be long before the
   * member serves clients.
   */
  let opening: Promise<unknown> = Promise.resolve();

  const stop = async (how: 'close' | 'kill'): Promise<void> => {
    isRunning = false;
    await Promise.allSettled([opening]);
    isRunning = false;
    await current[how]();
  };
  const reopen = async (): Promise<void> => {
    await current.close();
    current = await startMember({ ...options, settings, peerListeners: [] }).catch((error: unknown) => {
      throw withLostDataRemedy(error, dirname(settings.dataDir));
    });
    isRunning = true;
  };
  const restart = async (): Promise<void> => {
    if (isClosedForGood) throw new OperatingError('STORE_CLOSED', `${name} can't be restarted: its store is closed`);
    if (isRunning) throw new OperatingError('MEMBER_RUNNING', `${name} is running: kill or close it first`);
    await (opening = reopen());
    const started = current;
    await Promise.race([started.ready, started.stopped]).catch((error: unknown) =>
      endAfter(error, [() => started.close()]),
    );
  };
  return {
    member: {
      name,
      clientUrl: clientUrls[0] ?? '',
      get leads() {
        return isRunning && current.status().isLeader;
      },
      get stopped() {
        return current.stopped;
      },
      close: () => stop('close'),
      kill: () => stop('kill'),
      restart: () => (restarting ??= restart().finally(() => (restarting = undefined))),
    },
    term: () => (isRunning ? current.status().term : 0),
    closeForGood() {
      isClosedForGood = true;
      return stop('close');
    },
  };
}
