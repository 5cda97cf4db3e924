/** A member of an embedded brain that can be stopped, and started again with the same data and ports. */
import { OperatingError, endAfter } from '@flotilla/base';
import { type Brain as Member, startBrain as startMember } from '../brain.ts';
import type { BrainOptions } from '../system-environment.ts';
import type { BrainMember } from './options.ts';

export interface RestartableMember {
  readonly member: BrainMember;
  /** The Raft term that the member knows; 0 while it is stopped. */
  term(): number;
  /** Closes the member, and refuses any further restart. */
  closeForGood(): Promise<void>;
}

/** @param first the member as it was started with `options` */
export function restartableMember(first: Member, options: BrainOptions): RestartableMember {
  const { name } = options.settings;
  const clientUrls = first.clientUrls;
  const settings = { ...options.settings, listenClientUrls: clientUrls, advertiseClientUrls: clientUrls };
  let current = first;
  let isRunning = true;
  let isClosedForGood = false;
  let restarting: Promise<void> | undefined;
  /** Resolves when a restart has opened the member, which is long before it serves if there is no quorum. */
  let opening: Promise<unknown> = Promise.resolve();

  const stop = async (how: 'close' | 'kill'): Promise<void> => {
    isRunning = false;
    await Promise.allSettled([opening]);
    isRunning = false;
    await current[how]();
  };
  const reopen = async (): Promise<void> => {
    await current.close();
    current = await startMember({ ...options, settings, peerListeners: [] });
    isRunning = true;
  };
  const restart = async (): Promise<void> => {
    if (isClosedForGood) throw new OperatingError('BRAIN_CLOSED', `${name} can't be restarted: its brain is closed`);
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
