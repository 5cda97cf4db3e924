/**
 * Implements `flotilla backup restore-namespace`. It changes nothing before its plan is confirmed, and never deletes.
 * The claims are filled last, when their waiting pods show which nodes suit them. Repeating the command resumes it.
 */
import {
  type KubeObject,
  type PersistentVolume,
  type PersistentVolumeClaim,
  awaitsData,
  isReady,
  isTerminating,
  nodeOfVolume,
  nodes,
  persistentVolumeClaims,
  persistentVolumes,
  timestamp,
} from '@flotilla/api';
import { unlessNotFound } from '@flotilla/api-client';
import { OperatingError, errorMessageOf, shellWord } from '@flotilla/base';
import { type ClaimName, inheritBackups, listClaims, listDetached, readOrigin, releaseClaim } from '@flotilla/volumes';
import { type Backup, shortId } from '../repository/catalog.ts';
import { warnAbout } from '../repository/caveats.ts';
import { type ClusterBackups, chooseClusterBackups, describeBackup } from '../repository/choice.ts';
import { readBackup } from '../repository/repository.ts';
import type { BackupSession } from '../run/session.ts';
import { type RestoreContext, fillClaim, withOwnBackups } from './claim.ts';
import { type DataSource, chooseDataSource, prepareClaim } from './data-plan.ts';
import { type AnyObject, describeObject, isKind } from './manifests.ts';
import { type ObjectStep, isWorthRestoring, planObjects } from './object-plan.ts';
import { type ObjectContext, discoverKinds, readCurrent, writeObjects } from './objects.ts';
import { defuseStep, moveObject } from './rehearsal.ts';

export interface NamespaceRestore {
  readonly namespace: string;
  /** The namespace that receives a copy for a rehearsal. Default: the original is restored. */
  readonly newName?: string | undefined;
  /** A prefix of the ID of the store's backup. Default: the newest one that contains the namespace. */
  readonly backup: string | undefined;
  /** If true, existing objects are reverted to the backup. The files of an existing claim never are. */
  readonly overwrites: boolean;
  /** Shows the plan, and returns whether to carry it out. The lines may quote tenants' text. */
  readonly confirm: (plan: readonly string[]) => Promise<boolean>;
}

/** The things that are still missing, with the remedies. Undefined if the plan was declined. */
export type NamespaceOutcome = { readonly problems: readonly string[] } | undefined;

/**
 * Returns the Namespace, its objects and all PersistentVolumes from an archive of `BackupHost.withClusterArchive`.
 * @param title the name of the backup in error messages
 */
type ObjectReader = (archive: AsyncIterable<Uint8Array>, title: string) => Promise<readonly KubeObject[]>;

interface Source extends ClusterBackups {
  readonly objects: readonly KubeObject[];
}

interface ClaimData {
  readonly source: DataSource;
  readonly formerNode: string | undefined;
}

interface Step extends ObjectStep {
  /** Set for a claim that is missing, or still awaits its data. */
  readonly data?: ClaimData;
}

/**
 * Restores the objects and the files of one namespace into the running cluster.
 * @throws OperatingError `NO_REPOSITORY`, `BACKUP_NOT_FOUND` or `STILL_TERMINATING` before any change, and
 *   `RESTORE_INCOMPLETE` if the Namespace, a claim or a restriction can't be created
 */
export function restoreNamespaceContents(
  session: BackupSession,
  request: NamespaceRestore,
  readObjects: ObjectReader,
): Promise<NamespaceOutcome> {
  return withOwnBackups(session, async (context, backups) => {
    const namespace = request.newName ?? request.namespace;
    const source = await findSource(context, request, { backups, readObjects });
    const kinds = await discoverKinds(context);
    const steps = await plan(kinds, source, request);
    const title = `The plan for namespace ${namespace}, from ${describeBackup(source.store)}:`;
    const trash = namespace === request.namespace ? await describeTrash(context, steps) : [];
    if (!(await request.confirm([title, ...describePlan(steps), ...trash]))) return undefined;
    context.report(`restoring; if this does not finish, repeat the command with --backup ${shortId(source.store)}`);
    const problems = [...(await writeObjects(kinds, steps))];
    for (const { saved, data } of steps) {
      if (!data) continue;
      await restoreData(context, { namespace, name: saved.metadata.name }, data).catch((error: unknown) => {
        context.signal.throwIfAborted();
        problems.push(`${describeObject(saved)} has no data: ${errorMessageOf(error)}`);
      });
    }
    return { problems };
  });
}

async function findSource(
  { restic, report }: RestoreContext,
  { namespace, backup: id }: NamespaceRestore,
  { backups, readObjects }: { readonly backups: readonly Backup[]; readonly readObjects: ObjectReader },
): Promise<Source> {
  const stores = backups.filter(({ subject }) => subject.kind === 'cluster');
  for (const candidate of id === undefined ? stores.map((one) => one.id).reverse() : [id]) {
    const chosen = chooseClusterBackups(backups, candidate);
    const title = describeBackup(chosen.store);
    report(`reading ${title}`);
    const objects = await readObjects(readBackup(restic, chosen.store), title);
    if (objects.some((one) => describeObject(one) === `namespace/${namespace}` && !isTerminating(one)))
      return { ...chosen, objects };
  }
  const where = id === undefined ? 'any backup' : `backup ${id}`;
  throw new OperatingError(
    'BACKUP_NOT_FOUND',
    `namespace ${namespace} is not in ${where}: see \`flotilla backup list\``,
  );
}

async function plan(context: ObjectContext, source: Source, request: NamespaceRestore): Promise<readonly Step[]> {
  const isInside = (one: KubeObject): boolean =>
    one.metadata.namespace === request.namespace || describeObject(one) === `namespace/${request.namespace}`;
  const { namespace: from, newName: to = from } = request;
  const originals = source.objects.filter((one) => isInside(one) && isWorthRestoring(one));
  const objects = to === from ? originals : originals.map((one) => moveObject(one, { from, to }));
  const live = new Map<string, AnyObject>();
  for (const saved of objects) {
    const [name, current] = [describeObject(saved), await readCurrent(context, saved)];
    if (current && isTerminating(current))
      throw new OperatingError('STILL_TERMINATING', `${name} is still being deleted: try again when it is gone`);
    if (current) live.set(name, current);
  }
  const steps: Step[] = [];
  for (const planned of planObjects(objects, { live, overwrites: request.overwrites })) {
    const step = to === from ? planned : defuseStep(planned);
    const { saved } = step;
    const situation = {
      source,
      from,
      current: live.get(describeObject(saved)),
      isChosen: request.backup !== undefined,
    };
    const hasData = isKind(saved, 'PersistentVolumeClaim') && step.action !== 'skip';
    steps.push({ ...step, ...(hasData && (await planClaim(context, saved, situation))) });
  }
  return steps;
}

interface ClaimSituation {
  readonly source: Source;
  /** The claim's namespace in the backup. */
  readonly from: string;
  readonly current: KubeObject | undefined;
  readonly isChosen: boolean;
}

async function planClaim(
  context: ObjectContext,
  saved: PersistentVolumeClaim,
  { source: { objects, others: backups }, from, current, isChosen }: ClaimSituation,
): Promise<Omit<Step, 'action'>> {
  const { api, signal } = context;
  const { namespace, name, uid } = saved.metadata;
  const isCopy = namespace !== from;
  if (current && !awaitsData(current)) {
    const note = `it is newer than the backup, and keeps its files: see \`flotilla volume restore ${shellWord(name)} -n ${shellWord(namespace ?? 'default')}\``;
    return { saved, note: isCopy || current.metadata.uid === uid ? undefined : note };
  }
  const savedVolume = objects.find(
    (one): one is PersistentVolume => isKind(one, 'PersistentVolume') && one.spec.claimRef?.uid === uid,
  );
  const liveVolume =
    savedVolume && !isCopy
      ? await unlessNotFound(api.resource(persistentVolumes).get(savedVolume.metadata, { signal }))
      : undefined;
  const original = { ...saved, metadata: { ...saved.metadata, namespace: from } };
  const source = chooseDataSource(original, { savedVolume, liveVolume, backups, isChosen, isCopy });
  // A copy never binds to the original's volume.
  const claim = isCopy ? { ...saved, spec: { ...saved.spec, volumeName: undefined, selector: undefined } } : saved;
  const formerNode = savedVolume && nodeOfVolume(savedVolume);
  return { saved: prepareClaim(claim, source, savedVolume), note: source.note, data: { source, formerNode } };
}

function describePlan(steps: readonly Step[]): readonly string[] {
  const shown = steps.filter(({ action, note }) => action !== 'keep' || note !== undefined);
  const backups = steps.flatMap(({ data }) => (data?.source.type === 'backups' ? data.source.backups : []));
  return [
    ...shown.flatMap(({ action, saved, note }) =>
      `  ${action} ${describeObject(saved)}${note === undefined ? '' : `: ${note}`}`.split('\n'),
    ),
    ...(shown.length < steps.length ? [`  keep ${steps.length - shown.length} more`] : []),
    ...backups.flatMap((backup) => warnAbout(backup) ?? []).map((text) => `Warning: ${text}`),
  ];
}

/** Names the claims whose last files are still in the trash, and thus newer than any backup of them. */
async function describeTrash(context: RestoreContext, steps: readonly Step[]): Promise<readonly string[]> {
  const uids = new Set(steps.flatMap(({ saved, data }) => (data && saved.metadata.uid) ?? []));
  if (uids.size === 0) return [];
  try {
    return (await listDetached(context))
      .filter(({ state, record }) => state === 'deleted' && uids.has(record?.spec.claimRef?.uid ?? ''))
      .map(
        ({ id, claim, trashedAtMs = 0 }) =>
          `The trash has newer files of claim ${claim?.name}, from ${timestamp(trashedAtMs)}. To use those, run \`flotilla volume undelete ${shellWord(id)}\` before this restore, or with --replace after it.`,
      );
  } catch (error) {
    context.signal.throwIfAborted();
    return [`Warning: the trash, which may have newer files, can't be listed: ${errorMessageOf(error)}`];
  }
}

async function restoreData(
  context: RestoreContext,
  claim: ClaimName,
  { source, formerNode }: ClaimData,
): Promise<void> {
  const { api, signal } = context;
  if (source.type === 'none') throw new OperatingError('BACKUP_NOT_FOUND', source.note);
  if (source.type === 'volume') {
    const { uid } = (await api.resource(persistentVolumeClaims).get(claim, { signal })).metadata;
    const { metadata, spec } = source.volume;
    const path = '/spec/claimRef/uid';
    const body = [
      { op: 'test', path, value: spec.claimRef?.uid },
      { op: 'replace', path, value: uid },
    ];
    await api.resource(persistentVolumes).patch(metadata, { type: 'application/json-patch+json', body }, { signal });
    await inheritBackups(context, claim, { origin: readOrigin(source.volume) ?? spec.claimRef?.uid });
  }
  if (source.type === 'backups') {
    const { items } = await api.resource(nodes).list({ signal });
    const former = items.find((one) => one.metadata.name === formerNode && isReady(one) && !one.spec?.unschedulable);
    // No pod has mounted the claim, so a directory can only come from an interrupted restore.
    const filled = (await listClaims(context, claim)).filter(
      (one) => one.name === claim.name && one.state === 'present',
    );
    for (const backup of source.backups) {
      const ownNode = backup.subject.kind === 'claim' ? backup.subject.node : undefined;
      if (filled.some(({ node }) => node === (ownNode ?? node))) continue;
      const node = ownNode ?? former?.metadata.name;
      await fillClaim(context, claim, { backup, node, replace: false, awaitsMore: true });
    }
  }
  await releaseClaim(context, claim);
}
