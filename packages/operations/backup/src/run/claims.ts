/**
 * Backs up PersistentVolumeClaims, and records the outcome for each claim that has data: in the repository for listing,
 * retention and restores, and on its PersistentVolume for `flotilla status`.
 */
import { persistentVolumeClaims } from '@flotilla/api';
import { type Timer, allEnded, errorMessageOf, shellWord } from '@flotilla/base';
import { type BackupRecord, type ClaimInfo, explainCaveat, recordBackup } from '@flotilla/volumes';
import { type ClaimSubject, type Omitted, describeSubject } from '../repository/catalog.ts';
import { recordOmissions } from '../repository/repository.ts';
import { groupBySharedPods, parseClaimOptions } from '../schedule/hooks.ts';
import { type GroupContext, type PlannedClaim, copyGroup, listUsers } from './claim-group.ts';
import { type RunContext, confirmCopy } from './copy.ts';
import { createWaitLimit } from './wait-limit.ts';

export interface RunLog {
  /** @param isRecorded true if `flotilla status` learns of the failure from a claim's record */
  readonly fail: (text: string, options?: { readonly isRecorded: boolean }) => void;
}

interface NamespaceContext extends GroupContext {
  readonly record: (claim: ClaimInfo, record: BackupRecord) => Promise<void>;
}

const maxReasonCharacters = 1_000;
const orphanText =
  'the project that owned its files is gone; `flotilla compose down` and `up` make this project their owner';
const headStartMs = 60_000;
/** Slow copies start no further namespace while this many are in progress. */
const maxNamespaces = 4;

export function claimSubject({ namespace, name, uid, node, isPerNode }: ClaimInfo): ClaimSubject {
  return { kind: 'claim', namespace, name, uid, node: isPerNode ? node : undefined };
}

/**
 * Backs up one namespace after the other, because each restic process needs much memory. As soon as a namespace makes
 * the run wait, or has had its head start, the next one starts beside it. A failure of one claim does not stop the
 * others.
 */
export async function backUpClaims(
  context: RunContext,
  claims: readonly ClaimInfo[],
  { log, maxWaitMs }: { readonly log: RunLog; readonly maxWaitMs: number },
): Promise<void> {
  const omitted: Omitted[] = [];
  const record: NamespaceContext['record'] = (claim, result) => {
    const { outcome } = result;
    if (outcome === 'excluded' || outcome === 'failed') omitted.push({ subject: claimSubject(claim), outcome });
    return publishRecord(context, { claim, claims, log }, result);
  };
  const volumes = new Set(claims.map(({ volume }) => volume));
  for (const link of claims.filter(({ isLink }) => isLink)) {
    const title = describeSubject(claimSubject(link));
    if (volumes.has(link.linkedVolume))
      context.report(`${title} is a link to another project's claim, and is backed up as part of that claim`);
    else if (link.backupPolicy !== 'exclude') log.fail(`${title} was not backed up: ${orphanText}`);
  }
  const started: Promise<void>[] = [];
  const running = new Set<string>();
  for (const namespace of new Set(claims.map((claim) => claim.namespace))) {
    if (context.signal.aborted) break;
    let timer: Timer | undefined;
    running.add(namespace);
    await new Promise<void>((startNext) => {
      const scheduleNext = (): void => {
        timer = context.clock.after(headStartMs, () => (running.size < maxNamespaces ? startNext() : scheduleNext()));
      };
      scheduleNext();
      const waitLimit = createWaitLimit(context.clock, maxWaitMs, startNext);
      const own = claims.filter((claim) => claim.namespace === namespace);
      const work = backUpNamespace({ ...context, waitLimit, record, onPostFailure: log.fail }, own);
      started.push(work);
      work.finally(() => running.delete(namespace)).then(startNext, () => startNext());
    });
    timer?.cancel();
  }
  await allEnded(started);
  await recordOmissions(context.restic, context, omitted);
}

async function publishRecord(
  context: RunContext,
  { claim, claims, log }: { readonly claim: ClaimInfo; readonly claims: readonly ClaimInfo[]; readonly log: RunLog },
  record: BackupRecord,
): Promise<void> {
  const [{ volume, backupPolicy }, subject] = [claim, claimSubject(claim)];
  const [title, reason] = [describeSubject(subject), record.reason?.slice(0, maxReasonCharacters)];
  if (record.outcome === 'excluded') context.report(`${title} is excluded from backups`);
  if (record.outcome === 'failed')
    log.fail(`${title} was not backed up: ${reason}`, { isRecorded: volume !== undefined });
  if (record.caveat !== undefined && backupPolicy !== 'accept') {
    const { cause, remedy } = explainCaveat(record.caveat, claim);
    const text = `the backup of ${title} ${cause}${reason === undefined ? '' : ` (${reason})`}: ${remedy}`;
    log.fail(text, { isRecorded: volume !== undefined });
  }
  if (volume === undefined) return;
  const nodes = claims.filter(({ uid }) => uid === claim.uid).map((one) => claimSubject(one).node);
  await recordBackup(context, { volume, nodes }, { ...record, reason, node: subject.node }).catch((error: unknown) =>
    log.fail(`the outcome for ${title} (${record.outcome}) could not be recorded: ${errorMessageOf(error)}`),
  );
}

const failed = (error: unknown): BackupRecord => ({ outcome: 'failed', reason: errorMessageOf(error) });

/** Returns the record of a claim that is not going to be copied. */
function judgeOmission({ namespace, name, backupPolicy, state, problem }: ClaimInfo): BackupRecord | undefined {
  if (backupPolicy === 'exclude') return { outcome: 'excluded' };
  if (state === 'present') return undefined;
  const external = `its storage is not Flotilla's; back it up in another way, and run \`flotilla backup exclude ${shellWord(name)} -n ${shellWord(namespace)}\``;
  return { outcome: 'failed', reason: problem ?? external };
}

async function backUpNamespace(context: NamespaceContext, claims: readonly ClaimInfo[]): Promise<void> {
  const planned: PlannedClaim[] = [];
  for (const claim of claims.filter(({ state, isLink }) => state !== 'unused' && !isLink)) {
    const omission = judgeOmission(claim);
    if (omission) await context.record(claim, omission);
    else
      await planClaim(context, claim).then(
        (one) => planned.push(one),
        (error: unknown) => context.record(claim, failed(error)),
      );
  }
  for (const group of groupBySharedPods(planned)) await backUpGroup(context, group);
}

async function planClaim(context: RunContext, claim: ClaimInfo): Promise<PlannedClaim> {
  const { api, signal } = context;
  const subject = claimSubject(claim);
  const options = parseClaimOptions(await api.resource(persistentVolumeClaims).get(claim, { signal }));
  return { ...options, claim, subject, podUids: [...(await listUsers(context, [subject])).keys()] };
}

/** The copies are confirmed only at the end, so that stopped or frozen pods do not wait for that step. */
async function backUpGroup(context: NamespaceContext, group: readonly PlannedClaim[]): Promise<void> {
  const copiedMs = context.clock.wallMs();
  const results = await copyGroup(context, group).catch((error: unknown) =>
    group.map(({ claim }) => ({ claim, error })),
  );
  for (const result of results) {
    if ('error' in result) {
      await context.record(result.claim, failed(result.error));
      continue;
    }
    const { claim, copy, caveat, reason } = result;
    const outcome = caveat === undefined || caveat === 'partial' ? 'consistent' : 'changed';
    const confirming = confirmCopy(context, { ...copy, outcome, caveat, isAccepted: claim.backupPolicy === 'accept' });
    await context.record(
      claim,
      await confirming.then((): BackupRecord => ({ outcome, caveat, reason, copiedMs }), failed),
    );
  }
}
