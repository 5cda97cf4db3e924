/**
 * `flotilla restore --repository`: an `init` that begins with the store, the keys and the images of a backup, and then
 * brings back the volumes.
 *
 * A failure of the `init` undoes everything. After that, the same command goes on where it was interrupted. Once it has
 * finished, it only starts the machine again, unless it now declares the old machines off.
 */
import { rmSync } from 'node:fs';
import { nodes } from '@flotilla/api';
import { errorMessageOf } from '@flotilla/base';
import { readMachineRecord, waitUntil } from '@flotilla/cluster';
import { deletePodsOn, revokeNode, whyNotReady } from '@flotilla/cluster/node-lifecycle';
import { type ClaimInfo, listClaims } from '@flotilla/cluster/volumes';
import { unpackMembers } from '../backup/archive.ts';
import { type OpenedBackup, openBackup } from '../backup/backup-file.ts';
import { withScratch } from '../backup/cluster-snapshot.ts';
import type { RepositoryAccess } from '../backup/repository/access.ts';
import { type Backup, describeSubject, filterByCluster } from '../backup/repository/catalog.ts';
import { type ClusterBackups, chooseClusterBackups, describeBackup } from '../backup/repository/choice.ts';
import { readBackup, readCatalog } from '../backup/repository/repository.ts';
import { type Restic, withRestic } from '../backup/repository/restic.ts';
import { claimSubject } from '../backup/run/claims.ts';
import { findMissingImages, restoreImages } from '../backup/run/images.ts';
import { readClusterId } from '../backup/run/run.ts';
import type { BackupSession } from '../backup/run/session.ts';
import { readRecords, recordKeys } from '../backup/schedule/records.ts';
import { defaultSchedule } from '../backup/schedule/timing.ts';
import { restoreScratch } from '../set-up/clean.ts';
import { privilegeProblems, throwOnProblems } from '../set-up/preflight.ts';
import type { MachineFlags } from '../set-up/request.ts';
import { type SetUpOptions, type SetUpResult, setUpMachine } from '../set-up/set-up.ts';
import { writeSettings } from './backup-schedule.ts';
import { withSession } from './backup.ts';
import { fillClaim } from './restore-claim.ts';
import { readRestoreProgress, writeRestoreProgress } from './restore-progress.ts';

export interface RepositoryRestore extends MachineFlags {
  readonly access: RepositoryAccess;
  /** The start of the ID of a backup of the store. Default: the newest. */
  readonly backup: string | undefined;
  /** True if the command line declares the old cluster's machines off. */
  readonly areOldMachinesOff: boolean;
  /** Otherwise this asks a person. It gets the machines' names, except this one's. */
  readonly askIfOff: (names: readonly string[]) => Promise<boolean>;
}

interface Outcome {
  readonly takenMs: number;
  readonly areOldMachinesOff: boolean;
  /** A sentence for each thing that was deliberately not restored, with the commands that restore it. */
  readonly leftOut: readonly string[];
  /** A sentence for each thing that could not be restored. The command can be repeated. */
  readonly failures: readonly string[];
}

export interface RepositoryRestoreResult extends SetUpResult {
  /** Undefined if the restore had finished before, and the machine was only started again. */
  readonly outcome: Outcome | undefined;
}

type Restoring = BackupSession & { readonly restic: Restic };

/** Begins a machine record's `backupId`, before the ID of the restic snapshot. */
const idPrefix = 'restic:';

/** @throws OperatingError whose message names the cause */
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
    // By now the retention may have removed the backup with which the restore began.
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
      // The images come first, so that no pod backs off for want of one. `finishRestore` tries again after a failure.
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
 * The restored store was saved in the middle of a backup run, whose lock and history are dropped. The schedule gets the
 * repository as it was given now, and is paused: a restored copy must not displace the backups of an original that runs.
 */
async function takeOverRecords(
  session: BackupSession,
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
  // Right after a restore every node still looks Ready. Later, a Ready one has rejoined and has newer data than the backup.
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
  for (const claim of await listClaims(session)) {
    const subject = claimSubject(claim);
    const backup = chosen.others.findLast(
      ({ subject: one }) => one.kind === 'claim' && one.uid === subject.uid && one.node === subject.node,
    );
    await attempt(describeSubject(subject), restoreOrExplain(session, claim, { backup, areOldMachinesOff }));
  }
  if (failures.length === 0 && areOldMachinesOff) rmSync(state.restoreProgress);
  else writeRestoreProgress(state, { oldNodeUids, isFinished: failures.length === 0 });
  return { takenMs: chosen.store.takenMs, areOldMachinesOff, leftOut, failures };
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

/** @returns what is missing, if anything */
async function completeImages(session: Restoring, chosen: ClusterBackups): Promise<string | undefined> {
  if ((await findMissingImages(session)).length > 0) await loadImages(session.restic, chosen, session);
  const missing = await findMissingImages(session);
  return missing.length === 0 ? undefined : `lack ${missing.join(', ')}: run \`flotilla image load\` again`;
}

/** @returns why the claim was not restored, if it has data to restore */
async function restoreOrExplain(
  session: Restoring,
  claim: ClaimInfo,
  { backup, areOldMachinesOff }: { readonly backup: Backup | undefined; readonly areOldMachinesOff: boolean },
): Promise<string | undefined> {
  const { server, report } = session;
  const { namespace, name, node = server, state, isPerNode } = claim;
  const words = `${name} -n ${namespace}${isPerNode ? ` --node ${node}` : ''}`;
  if (state === 'external' || (state === 'unused' && !backup)) return undefined;
  if (state === 'present' && node === server) {
    report(`claim ${namespace}/${name} is on this machine, and keeps its files`);
    return undefined;
  }
  if (!backup)
    return `has no backup: if its machine does not return, \`flotilla volume reset ${words}\` starts it empty`;
  if (node !== server && isPerNode)
    return `belongs to that node: \`flotilla volume restore ${words} --to NODE\` restores it to another`;
  if (node !== server && !areOldMachinesOff)
    return `is on ${node}: if that machine is off, run \`flotilla node remove ${node} --yes\` and \`flotilla volume restore ${words}\``;
  await fillClaim(session, { namespace, name }, { backup, node: server, replace: false });
  return undefined;
}
