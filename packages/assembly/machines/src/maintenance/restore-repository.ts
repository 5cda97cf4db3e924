/**
 * Implements `flotilla restore --repository`. It runs `init` with the store, the keys and the images from a backup, and
 * then restores the volumes.
 *
 * If the `init` phase fails, all changes are undone. After that phase, repeating the command resumes an interrupted
 * restore. Once the restore has finished, repeating the command only restarts the machine, unless the user now declares
 * that the old cluster's machines are powered off.
 */
import { rmSync } from 'node:fs';
import { nodes } from '@flotilla/api';
import {
  type Backup,
  type ClusterBackups,
  type RepositoryAccess,
  type Restic,
  chooseClusterBackups,
  claimSubject,
  describeBackup,
  describeSubject,
  fillClaim,
  filterByCluster,
  findMissingImages,
  isRestorable,
  readBackup,
  readCatalog,
  readClusterId,
  restoreImages,
  shortId,
  withRestic,
  writeSettings,
} from '@flotilla/backup';
import { defaultSchedule, readRecords, recordKeys } from '@flotilla/backup/schedule';
import { errorMessageOf, shellWord } from '@flotilla/base';
import { readMachineRecord, waitUntil } from '@flotilla/cluster';
import { deletePodsOn, revokeNode, whyNotReady } from '@flotilla/cluster/node-lifecycle';
import { type ClaimInfo, describeRelease, listClaims, resetClaim } from '@flotilla/volumes';
import { unpackMembers } from '../snapshots/archive.ts';
import { type OpenedBackup, openBackup } from '../snapshots/backup-file.ts';
import { withScratch } from '../snapshots/cluster-snapshot.ts';
import { restoreScratch } from '../set-up/clean.ts';
import { privilegeProblems, throwOnProblems } from '../set-up/preflight.ts';
import type { MachineFlags } from '../set-up/request.ts';
import { type SetUpOptions, type SetUpResult, setUpMachine } from '../set-up/set-up.ts';
import type { ServerSession } from '../snapshots/backup-host.ts';
import { withSession } from './backup.ts';
import { readRestoreProgress, writeRestoreProgress } from './restore-progress.ts';

export interface RepositoryRestore extends MachineFlags {
  readonly access: RepositoryAccess;
  /** A prefix of the ID of the store backup to restore. Default: the newest one. */
  readonly backup: string | undefined;
  /** True if the user has declared on the command line that the old cluster's machines are powered off. */
  readonly areOldMachinesOff: boolean;
  /**
   * Asks the user whether the old machines are powered off, if `areOldMachinesOff` is false. `names` lists the old
   * machines, excluding this one.
   */
  readonly askIfOff: (names: readonly string[]) => Promise<boolean>;
}

interface Outcome {
  readonly takenMs: number;
  readonly areOldMachinesOff: boolean;
  /** A message for each item that was deliberately not restored, including the commands that would restore it. */
  readonly leftOut: readonly string[];
  /** A message for each item that failed to be restored. Repeating the command retries these items. */
  readonly failures: readonly string[];
  /** A message for each claim whose backup is older than the store's. */
  readonly warnings: readonly string[];
}

export interface RepositoryRestoreResult extends SetUpResult {
  /**
   * The outcome of the restore. Undefined if the restore had already finished earlier, and the machine was only
   * restarted.
   */
  readonly outcome: Outcome | undefined;
}

type Restoring = ServerSession & { readonly restic: Restic };

/** The prefix that marks a machine record's `backupId` as the ID of a restic snapshot. */
const idPrefix = 'restic:';

/**
 * Restores a cluster on this machine from a restic repository, or resumes an earlier restore.
 * @throws OperatingError if the restore fails, with the cause in its message
 */
export async function restoreFromRepository(
  request: RepositoryRestore,
  options: SetUpOptions,
): Promise<RepositoryRestoreResult> {
  const { access, backup: chosenId, areOldMachinesOff, askIfOff: _, ...flags } = request;
  const { state, service, report } = options;
  throwOnProblems(privilegeProblems());
  const known = readMachineRecord(state);
  const earlierId = known?.backupId?.startsWith(idPrefix) === true ? known.backupId.slice(idPrefix.length) : undefined;
  const isRepeated = earlierId?.startsWith(chosenId ?? '') === true;
  const isRunning = known?.isComplete === true;
  const advice = '`flotilla leave` first, or restore a single claim with `flotilla volume restore`';
  throwOnProblems(isRunning && !isRepeated ? [`this machine is part of a cluster: ${advice}`] : service.problems());
  const tlsSans = [...new Set([...(known?.tlsSans ?? []), ...(flags.tlsSans ?? [])])];
  const resume = (): Promise<SetUpResult> => setUpMachine({ type: 'init', ...flags, tlsSans }, options);
  const progress = readRestoreProgress(state);
  if (isRunning && (!progress || (progress.isFinished && !areOldMachinesOff))) {
    report('this machine has been restored from a repository before, and keeps its present data');
    return { ...(await resume()), outcome: undefined };
  }
  return await withRestic(access, options, async (restic) => {
    const catalog = await readCatalog(restic);
    const { backups } = isRunning ? filterByCluster(catalog, readClusterId(state)) : catalog;
    // `earlier` may be undefined even for a repeated restore, because the retention policy may have removed the backup
    // that the restore began with.
    const earlier = isRepeated ? backups.find(({ id }) => id === earlierId) : undefined;
    const chosen = chooseClusterBackups(backups, earlier?.id ?? (isRunning ? undefined : chosenId));
    report(`${isRunning ? 'going on with' : 'reading'} ${describeBackup(chosen.store)}`);
    const result = isRunning ? await resume() : await startFromBackup({ restic, chosen, access, flags }, options);
    const outcome = await withSession(options, (session) => finishRestore({ ...session, restic }, chosen, request));
    return { ...result, outcome };
  });
}

interface Start {
  readonly restic: Restic;
  readonly chosen: ClusterBackups;
  readonly access: RepositoryAccess;
  readonly flags: MachineFlags;
}

function startFromBackup({ restic, chosen, access, flags }: Start, options: SetUpOptions): Promise<SetUpResult> {
  const { store } = chosen;
  return withScratch(restoreScratch(options.state), async (directory) => {
    const backup = await openBackup(
      {
        id: `${idPrefix}${store.id}`,
        title: describeBackup(store),
        unpack: (into) => unpackMembers(readBackup(restic, store), into),
      },
      directory,
    );
    const { id: repositoryId } = JSON.parse(await restic.run(['cat', 'config', '--no-lock'])) as {
      readonly id: string;
    };
    const restoreSteps = {
      // The images are restored before the processes start, so that no pod enters image pull backoff. If this fails,
      // `finishRestore` retries it.
      beforeStart: () =>
        loadImages(restic, chosen, options).catch((error: unknown) => options.report(errorMessageOf(error))),
      afterStart: () =>
        waitUntil(options, () =>
          withSession(options, (session) => takeOverRecords(session, backup, { access, repositoryId })).then(
            () => undefined,
          ),
        ),
    };
    const tlsSans = [...backup.tlsSans, ...(flags.tlsSans ?? [])];
    return await setUpMachine({ type: 'init', ...flags, ...backup.settings, tlsSans, backup, restoreSteps }, options);
  });
}

async function loadImages(
  restic: Restic,
  { others }: ClusterBackups,
  context: SetUpOptions | Restoring,
): Promise<void> {
  const images = others.findLast(({ subject }) => subject.kind === 'images');
  if (images) await restoreImages(restic, images, context);
}

/**
 * Resets the backup records in a restored store. The store was saved in the middle of a backup run, so that run's lock
 * and history are deleted. The backup schedule is switched to the repository given for this restore. It is also paused,
 * because the original cluster may still be running, and new backups from the restored cluster would make the
 * original's backups expire.
 */
async function takeOverRecords(
  session: ServerSession,
  { schedule = defaultSchedule }: OpenedBackup,
  repository: { readonly access: RepositoryAccess; readonly repositoryId: string },
): Promise<void> {
  const { api, etcd, state, server, clock, signal } = session;
  const settings = { ...repository, ...schedule, sinceMs: clock.wallMs(), isPaused: true };
  await writeSettings(session, settings, { clearsHistory: true });
  await etcd.kv.deleteRange({ key: recordKeys.lock }, { signal });
  const { items } = await api.resource(nodes).list({ signal });
  const oldNodeUids = items.flatMap(({ metadata: { name, uid = '' } }) => (name === server ? [] : uid));
  writeRestoreProgress(state, { oldNodeUids, isFinished: false });
}

async function finishRestore(session: Restoring, chosen: ClusterBackups, request: RepositoryRestore): Promise<Outcome> {
  const { api, state, signal } = session;
  const { oldNodeUids = [], isFinished = false } = readRestoreProgress(state) ?? {};
  const { items } = await api.resource(nodes).list({ signal });
  const oldNodes = items.filter(({ metadata: { uid = '' } }) => oldNodeUids.includes(uid));
  const oldNames = oldNodes.map(({ metadata }) => metadata.name);
  // An old node that is Ready has rejoined, and has newer data than the backup. This is checked only when the command
  // is repeated after a finished restore, because right after a restore every node still looks Ready.
  const returned = oldNodes.filter((node) => isFinished && whyNotReady(node) === undefined);
  throwOnProblems(
    returned.map(
      ({ metadata: { name } }) =>
        `node ${name} is Ready: if its machine is off, wait until \`flotilla status\` shows that`,
    ),
  );
  const areOldMachinesOff = request.areOldMachinesOff || (await request.askIfOff(oldNames));
  signal.throwIfAborted();
  writeRestoreProgress(state, { oldNodeUids, isFinished: false });
  if (areOldMachinesOff) await retireOldCluster(session, oldNames);

  const [leftOut, failures]: [string[], string[]] = [[], []];
  const attempt = (title: string, step: Promise<string | undefined>): Promise<unknown> =>
    step.then(
      (reason) => reason !== undefined && leftOut.push(`${title} ${reason}`),
      (error: unknown) => {
        signal.throwIfAborted();
        failures.push(`${title} could not be restored: ${errorMessageOf(error)}`);
      },
    );
  await attempt(describeSubject({ kind: 'images' }), completeImages(session, chosen));
  const warnings: string[] = [];
  for (const claim of await listClaims(session)) {
    const subject = claimSubject(claim);
    const copies = chosen.others.filter(
      ({ subject: one }) => one.kind === 'claim' && one.uid === subject.uid && one.node === subject.node,
    );
    const backup = copies.findLast((one) => isRestorable(one, [claim]));
    const liveCopy = backup ? undefined : copies.at(-1);
    if (backup && claim.backupPolicy !== 'exclude') warnings.push(...listWarnings(backup, chosen));
    await attempt(describeSubject(subject), restoreOrExplain(session, claim, { backup, liveCopy, areOldMachinesOff }));
  }
  if (failures.length === 0 && areOldMachinesOff) rmSync(state.restoreProgress);
  else writeRestoreProgress(state, { oldNodeUids, isFinished: failures.length === 0 });
  return { takenMs: chosen.store.takenMs, areOldMachinesOff, leftOut, failures, warnings };
}

function listWarnings(backup: Backup, { store }: ClusterBackups): readonly string[] {
  const older = `${describeSubject(backup.subject)} has only ${describeBackup(backup)}, which is older than the store's`;
  return backup.run < store.run ? [older] : [];
}

async function retireOldCluster(session: Restoring, names: readonly string[]): Promise<void> {
  const { api, etcd, signal, report } = session;
  for (const name of names) {
    await revokeNode(api, name);
    await deletePodsOn(api, name, signal);
    report(`removed the old node ${name}`);
  }
  const { settings } = await readRecords(etcd, session);
  if (settings?.isPaused === true)
    await writeSettings(session, { ...settings, isPaused: false }, { clearsHistory: false });
}

/**
 * Restores the shared images if any are missing on this server.
 * @returns a message that lists the images that are still missing, or undefined if there are none
 */
async function completeImages(session: Restoring, chosen: ClusterBackups): Promise<string | undefined> {
  if ((await findMissingImages(session)).length > 0) await loadImages(session.restic, chosen, session);
  const missing = await findMissingImages(session);
  return missing.length === 0 ? undefined : `lack ${missing.join(', ')}: run \`flotilla image load\` again`;
}

interface ClaimSituation {
  readonly backup: Backup | undefined;
  /** The last copy, if the claim has only inconsistent ones. */
  readonly liveCopy: Backup | undefined;
  readonly areOldMachinesOff: boolean;
}

/**
 * Restores a claim's volume to this server if that is possible and safe.
 * @returns why the claim was not restored, or undefined if it was restored or has no data to restore
 */
async function restoreOrExplain(
  session: Restoring,
  claim: ClaimInfo,
  { backup, liveCopy, areOldMachinesOff }: ClaimSituation,
): Promise<string | undefined> {
  const { server, report } = session;
  const { namespace, name, node = server, state, isPerNode } = claim;
  const words = `${shellWord(name)} -n ${shellWord(namespace)}${isPerNode ? ` --node ${shellWord(node)}` : ''}`;
  const isExcluded = claim.backupPolicy === 'exclude';
  if (liveCopy && !isExcluded && state !== 'present')
    return `has no consistent backup, so its pods wait: \`flotilla volume restore ${words} --backup ${shellWord(shortId(liveCopy))}\` restores its last copy, which may be inconsistent or partial`;
  if (claim.awaitsData && !backup) return `has no backup, so its pods wait: ${describeRelease(claim)}`;
  if (claim.isLink || (state === 'unused' && (isExcluded || !backup))) return undefined;
  if (state === 'external') return "is in no backup, because its storage is not Flotilla's: its pods use what is there";
  if (state === 'present' && node === server) {
    report(`claim ${namespace}/${name} is on this machine, and keeps its files`);
    return undefined;
  }
  if (isExcluded && (state === 'missing' || (state === 'stranded' && areOldMachinesOff))) {
    await resetClaim(session, { namespace, name }, { node: isPerNode ? node : server });
    return 'is excluded from backups, and starts empty';
  }
  if (isExcluded || !backup)
    return `has no backup: if its machine does not return, \`flotilla volume reset ${words}\` starts it empty`;
  if (node !== server && isPerNode)
    return `belongs to that node: \`flotilla volume restore ${words} --to NODE\` restores it to another`;
  if (node !== server && !areOldMachinesOff)
    return `is on ${node}: if that machine is off, run \`flotilla node remove ${shellWord(node)} --yes\` and \`flotilla volume restore ${words}\``;
  await fillClaim(session, { namespace, name }, { backup, node: server, replace: false });
  return undefined;
}
