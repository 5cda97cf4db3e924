/**
 * Backs up PersistentVolumeClaims: runs the backup hooks of their pods, stops the pods if a claim's annotation requests
 * it, and copies the files.
 */
import { type Pod, persistentVolumeClaims } from '@flotilla/api';
import { OperatingError, errorMessageOf } from '@flotilla/base';
import { type ClaimInfo, holdClaim, listClaims, listDirectoryPods, readClaim, recordBackup } from '@flotilla/volumes';
import { type ClaimSubject, describeSubject } from '../repository/catalog.ts';
import { type ClaimBackupOptions, groupBySharedPods, parseClaimOptions, parseHook } from '../schedule/hooks.ts';
import { type Copy, type RunContext, confirmCopy, copyToRepository } from './copy.ts';
import { withHooks } from './pod-hooks.ts';

interface PlannedClaim extends ClaimBackupOptions {
  readonly subject: ClaimSubject;
  readonly podUids: readonly string[];
}

type Fail = (text: string) => void;

export function claimSubject({ namespace, name, uid, node, isPerNode }: ClaimInfo): ClaimSubject {
  return { kind: 'claim', namespace, name, uid, node: isPerNode ? node : undefined };
}

/**
 * Backs up all claims whose storage Flotilla manages. A failure of one claim does not stop the others.
 * @param fail called with a message for each failure
 */
export async function backUpClaims(context: RunContext, fail: Fail): Promise<void> {
  const planned: PlannedClaim[] = [];
  for (const claim of await listClaims(context)) {
    const title = describeSubject(claimSubject(claim));
    if (claim.isLink)
      context.report(`${title} is a link to another project's claim, and is backed up as part of that claim`);
    else if (claim.state === 'external')
      context.report(`${title} is left out: its storage is not Flotilla's, and needs its own backups`);
    if (claim.state === 'external' || claim.state === 'unused') continue;
    if (claim.state !== 'present') fail(`${title} was not backed up: ${claim.problem ?? `it is ${claim.state}`}`);
    else
      await planClaim(context, claim).then(
        (one) => planned.push(one),
        (error: unknown) => fail(`${title} was not backed up: ${errorMessageOf(error)}`),
      );
  }
  for (const group of groupBySharedPods(planned)) await backUpGroup(context, group, fail);
}

async function planClaim(context: RunContext, claim: ClaimInfo): Promise<PlannedClaim> {
  const { api, signal } = context;
  const subject = claimSubject(claim);
  const options = parseClaimOptions(await api.resource(persistentVolumeClaims).get(claim, { signal }));
  return { ...options, subject, podUids: [...(await listUsers(context, [subject])).keys()] };
}

/** Returns the pods that may be writing to the claims, by UID. */
async function listUsers(context: RunContext, subjects: readonly ClaimSubject[]): Promise<ReadonlyMap<string, Pod>> {
  const users = new Map<string, Pod>();
  for (const subject of subjects) {
    for (const pod of await listDirectoryPods(context, subject)) {
      const { nodeName } = pod.spec;
      if (nodeName && (subject.node ?? nodeName) === nodeName) users.set(pod.metadata.uid ?? '', pod);
    }
  }
  return users;
}

/**
 * Backs up a group of PersistentVolumeClaims that are used by the same pods. The copies are confirmed (marked as
 * complete backups in the repository) only at the end, so that stopped or frozen pods do not wait for that step. A copy
 * is confirmed only if the pods' backup hooks were in effect, or the pods stayed stopped, the whole time.
 */
async function backUpGroup(context: RunContext, group: readonly PlannedClaim[], fail: Fail): Promise<void> {
  const failClaim = (subject: ClaimSubject, error: unknown): void =>
    fail(`${describeSubject(subject)} was not backed up: ${errorMessageOf(error)}`);
  const takenMs = context.clock.wallMs();
  const outcomes = await copyGroup(context, group, fail).catch((error: unknown) =>
    group.map(({ subject }) => ({ subject, error })),
  );
  for (const outcome of outcomes) {
    const { subject } = outcome;
    try {
      if ('error' in outcome) throw outcome.error;
      await confirmCopy(context, outcome.copy);
    } catch (error) {
      failClaim(subject, error);
      continue;
    }
    await recordBackup(context, subject, takenMs).catch((error: unknown) =>
      context.report(`\`flotilla volume list\` will not show this backup: ${errorMessageOf(error)}`),
    );
  }
}

type Outcome = { readonly subject: ClaimSubject } & ({ readonly copy: Copy } | { readonly error: unknown });

async function copyGroup(context: RunContext, group: readonly PlannedClaim[], fail: Fail): Promise<readonly Outcome[]> {
  const subjects = group.map(({ subject }) => subject);
  const users = await listUsers(context, subjects);
  const stopping = group.filter(({ stopsPods }) => stopsPods).map(({ subject }) => subject);
  const copyAll = async (held: RunContext): Promise<readonly Outcome[]> => {
    const outcomes: Outcome[] = [];
    for (const { subject, directory } of group) {
      // A claim may name a `directory` that its pod's pre-backup hook fills. If no pod uses the claim, no hook has run.
      // The whole volume is copied instead, which is safe because nothing writes to it.
      const options = { node: subject.node, subdirectory: users.size > 0 ? directory : undefined };
      const copying = copyToRepository(held, subject, (signal) => readClaim({ ...held, signal }, subject, options));
      outcomes.push(
        await copying.then(
          (copy) => ({ subject, copy }),
          (error: unknown) => ({ subject, error }),
        ),
      );
    }
    return outcomes;
  };
  return await withHooks(context, { users: [...users.values()], onPostFailure: fail }, async () => {
    const outcomes = await holdAll(context, stopping, copyAll);
    if (stopping.length === 0) checkSameHookedPods(users, await listUsers(context, subjects));
    return outcomes;
  });
}

function holdAll<T>(
  context: RunContext,
  [first, ...rest]: readonly ClaimSubject[],
  use: (held: RunContext) => Promise<T>,
): Promise<T> {
  if (!first) return use(context);
  return holdClaim(context, first, 'a backup', ({ signal }) => holdAll({ ...context, signal }, rest, use));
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
