/**
 * Copies a group of PersistentVolumeClaims that share pods: runs the pods' hooks, and stops the pods if a claim's
 * annotation requests it. If they may not be stopped, or don't stop in time, the claims are copied live, with a caveat.
 */
import { type Pod, persistentVolumeClaims } from '@flotilla/api';
import { OperatingError, errorCodeOf, errorMessageOf, repeat, withAnySignal } from '@flotilla/base';
import {
  type BackupRecord,
  type ClaimInfo,
  findStopObstacle,
  holdClaim,
  listDirectoryPods,
  readClaim,
} from '@flotilla/volumes';
import { type ClaimSubject, describeSubject } from '../repository/catalog.ts';
import { openRepository } from '../repository/repository.ts';
import { type ClaimBackupOptions, parseHook } from '../schedule/hooks.ts';
import { type Copy, type RunContext, copyToRepository } from './copy.ts';
import { limitGrowth, measureClaim } from './growth-limit.ts';
import { withHooks } from './pod-hooks.ts';
import { watchForSplit } from './split-instants.ts';
import type { WaitLimit } from './wait-limit.ts';

export interface GroupContext extends RunContext {
  readonly waitLimit: WaitLimit;
  readonly onPostFailure: (text: string) => void;
}

export interface PlannedClaim extends ClaimBackupOptions {
  readonly claim: ClaimInfo;
  readonly subject: ClaimSubject;
  readonly podUids: readonly string[];
}

type Mark = Pick<BackupRecord, 'caveat' | 'reason'>;
type Result = { readonly claim: ClaimInfo } & (({ readonly copy: Copy } & Mark) | { readonly error: unknown });

const budgetWaitMs = 5 * 60_000;
const budgetPollMs = 1_000;
/** How long stopped or frozen pods wait for a repository that another restic has just locked. */
const pausedLockWaitMs = 60_000;

/** Returns the pods that may be writing to the claims, by UID. */
export async function listUsers(
  context: RunContext,
  subjects: readonly ClaimSubject[],
): Promise<ReadonlyMap<string, Pod>> {
  const users = new Map<string, Pod>();
  for (const subject of subjects) {
    for (const pod of await listDirectoryPods(context, subject)) {
      const { nodeName } = pod.spec;
      if (nodeName && (subject.node ?? nodeName) === nodeName) users.set(pod.metadata.uid ?? '', pod);
    }
  }
  return users;
}

const hasPreHook = (users: ReadonlyMap<string, Pod>): boolean =>
  [...users.values()].some((pod) => parseHook(pod, 'pre'));

/** Returns a result for each claim, or throws an error that concerns them all. The copies are not confirmed yet. */
export async function copyGroup(context: GroupContext, group: readonly PlannedClaim[]): Promise<readonly Result[]> {
  const subjects = group.map(({ subject }) => subject);
  const stopping = group.filter(({ stopsPods }) => stopsPods).map(({ subject }) => subject);
  const pausesPods = hasPreHook(await listUsers(context, subjects)) || stopping.length > 0;
  // No application is disturbed for a repository that is locked or does not answer.
  if (pausesPods) await openRepository(context.restic);
  if (stopping.length > 0) await awaitBudgets(context, stopping);
  const [users, hooked] = [new Map<string, Pod>(), new Set<ClaimSubject>()];
  for (const subject of subjects) {
    const own = await listUsers(context, [subject]);
    for (const [uid, pod] of own) users.set(uid, pod);
    if (hasPreHook(own)) hooked.add(subject);
  }

  return await withHooks(context, [...users.values()], async ({ hasHookFailed }) => {
    const copyAll = async (signal: AbortSignal, whyNotStopped?: string): Promise<readonly Result[]> => {
      const copying = { ...context, signal, lockWaitMs: pausesPods ? pausedLockWaitMs : undefined };
      const results: Result[] = [];
      const listSplit = await watchForSplit(
        copying,
        group.filter(({ directory }) => directory === undefined),
      );
      for (const planned of group) {
        // If no pod uses the claim, no hook has filled its backup directory, and nothing writes to the volume.
        const directory = users.size > 0 ? planned.directory : undefined;
        const mark: Mark = {
          ...(whyNotStopped !== undefined && planned.stopsPods && { caveat: 'not-stopped', reason: whyNotStopped }),
          ...(hasHookFailed && directory !== undefined && { caveat: 'hook-failed', reason: undefined }),
          ...(!hooked.has(planned.subject) && directory !== undefined && { caveat: 'no-hook', reason: undefined }),
        };
        results.push({ ...(await copyClaim(copying, { ...planned, directory })), ...mark });
      }
      const split = new Set((await listSplit()).map(({ claim }) => claim));
      return results.map((one) =>
        split.has(one.claim) && 'copy' in one ? { ...one, caveat: one.caveat ?? 'split' } : one,
      );
    };
    const stopped = stopping.length > 0 ? await whileStopped(context, stopping, copyAll) : undefined;
    if (stopped && 'result' in stopped) return stopped.result;
    const results = await copyAll(context.signal, stopped?.obstacle);
    checkSameHookedPods(users, await listUsers(context, subjects));
    return results;
  });
}

async function copyClaim(context: RunContext, planned: PlannedClaim, { isRepeated = false } = {}): Promise<Result> {
  const { claim, subject, directory } = planned;
  let caveat: Mark['caveat'];
  let reason: Mark['reason'];
  let repeats = false;
  let footprint: Copy['footprint'];
  const open = (signal: AbortSignal): AsyncIterable<Uint8Array> =>
    readClaim({ ...context, signal }, subject, {
      node: subject.node,
      subdirectory: directory,
      inspect({ changes, whyLive, isWorthRepeating, unmatchedName, whyNotRestorable, footprint: reported }) {
        // A node's answer must not be able to add tags in the repository.
        footprint = [reported?.bytes, reported?.inodes].every(Number.isSafeInteger) ? reported : undefined;
        if (whyNotRestorable !== undefined)
          throw new OperatingError('NOT_RESTORABLE', `a restore would reject it, because ${whyNotRestorable}`);
        if (unmatchedName !== undefined) {
          const name = JSON.stringify(unmatchedName);
          context.report(`the backup directory of ${describeSubject(subject)} has no ${name} with the same owner`);
          caveat = 'partial';
        }
        if (changes !== '') [caveat, reason] = ['files-changed', whyLive];
        repeats = isWorthRepeating === true && !isRepeated;
      },
    });
  try {
    // Claims are read by name. The files of a new claim must not displace the backups of the one that it replaced.
    const { metadata, spec } = await context.api
      .resource(persistentVolumeClaims)
      .get(claim, { signal: context.signal });
    if (metadata.uid !== claim.uid) throw new OperatingError('VOLUME_UNUSABLE', 'it was replaced during the backup');
    const copy = await copyToRepository(context, subject, (signal) =>
      limitGrowth(open(signal), () => measureClaim({ ...context, signal }, claim)),
    );
    if (repeats) return await copyClaim(context, planned, { isRepeated: true });
    const request = spec.resources?.requests?.['storage'];
    return { claim, copy: { ...copy, footprint, request, origin: claim.origin }, caveat, reason };
  } catch (error) {
    return { claim, error };
  }
}

/** Gives replicas that were stopped earlier the time to become Ready again, if a disruption budget requires that. */
async function awaitBudgets(context: GroupContext, subjects: readonly ClaimSubject[]): Promise<void> {
  const { clock, signal, report, waitLimit } = context;
  const [wait, deadlineMs] = [waitLimit.begin(), clock.monotonicMs() + budgetWaitMs];
  try {
    let isFirst = true;
    const round = async (): Promise<'stop' | undefined> => {
      if (clock.monotonicMs() >= deadlineMs) return 'stop';
      const obstacle = await findStopObstacle(context, [...(await listUsers(context, subjects)).values()]);
      if (obstacle?.isTemporary !== true) return 'stop';
      if (isFirst) report(`waiting, because ${obstacle.reason}`);
      isFirst = false;
      return undefined;
    };
    await repeat(round, { clock, signal: AbortSignal.any([signal, wait.signal]), periodMs: budgetPollMs });
    signal.throwIfAborted();
  } finally {
    wait.end();
  }
}

/** Runs `use` while the claims' pods are stopped, or returns the reason why they could not be stopped. */
async function whileStopped<T>(
  context: GroupContext,
  subjects: readonly ClaimSubject[],
  use: (signal: AbortSignal) => Promise<T>,
): Promise<{ readonly result: T } | { readonly obstacle: string }> {
  // Each hold checks its own pods again. Checking all of them first avoids stopping some in vain.
  const obstacle = await findStopObstacle(context, [...(await listUsers(context, subjects)).values()]);
  if (obstacle) return { obstacle: obstacle.reason };
  const wait = context.waitLimit.begin();
  const holdAll = (signal: AbortSignal, [first, ...rest]: readonly ClaimSubject[]): Promise<T> => {
    signal.throwIfAborted();
    if (first) return holdClaim({ ...context, signal }, first, 'a backup', (held) => holdAll(held.signal, rest));
    wait.end();
    return use(signal);
  };
  try {
    return { result: await withAnySignal([context.signal, wait.signal], (signal) => holdAll(signal, subjects)) };
  } catch (error) {
    if (wait.signal.aborted) return { obstacle: errorMessageOf(wait.signal.reason) };
    if (errorCodeOf(error) === 'POD_PROTECTED') return { obstacle: errorMessageOf(error) };
    throw error;
  } finally {
    wait.end();
  }
}

/**
 * Throws if a pod with a pre-backup hook started or ended during the copy, because its hook then did not cover the
 * whole copy.
 */
function checkSameHookedPods(before: ReadonlyMap<string, Pod>, after: ReadonlyMap<string, Pod>): void {
  const [, changed] =
    [...before, ...after].find(([uid, pod]) => before.has(uid) !== after.has(uid) && parseHook(pod, 'pre')) ?? [];
  if (changed)
    throw new OperatingError(
      'POD_CHANGED',
      `pod ${changed.metadata.name} started or ended during the copy, which may therefore be inconsistent`,
    );
}
