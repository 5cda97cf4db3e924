/**
 * Replaces a PersistentVolumeClaim's data with the content of an archive, or with an empty directory. If the claim's
 * node has been removed, the claim is also assigned to a new node.
 */
import {
  type Node,
  type PersistentVolume,
  claimNamesOf,
  directoriesAnnotation,
  everyNode,
  isReady,
  localProvisioner,
  nodeOfVolume,
  persistentVolumeClaims,
  recordedDirectories,
  selectedNodeAnnotation,
  storageClassNameOf,
  storageClasses,
  withAnnotations,
} from '@flotilla/api';
import { nameKey, unlessNotFound } from '@flotilla/api-client';
import { errorMessageOf, findLastingProblem } from '@flotilla/base';
import { releaseClaim } from './awaited-data.ts';
import { changeVolume } from './change-volume.ts';
import { listClaims } from './claim-list.ts';
import { listClaimPods, whyNotSchedulable } from './claim-pods.ts';
import {
  type Finding,
  type Survey,
  checkSpace,
  findVolume,
  getClaim,
  getVolume,
  keepsVolumes,
  sourceNode,
  surveyNodes,
} from './claim-state.ts';
import { type ClaimName, type VolumeContext, unusableClaimError } from './context.ts';
import { checkNotShared } from './shared-claims.ts';
import { acquireHold } from './hold-claim.ts';
import { askKubelet } from './kubelet-calls.ts';
import { trashReplacedCopy, switchCopy } from './switch-copy.ts';

export interface Replacement {
  /**
   * Opens an uncompressed tar archive. It is called once, after all checks have passed and the claim has been locked.
   * If the iteration throws, nothing is replaced.
   */
  readonly archive: (signal: AbortSignal) => AsyncIterable<Uint8Array> | Iterable<Uint8Array>;
  /**
   * The node that receives the data. Default: the claim's current node. If that node has been removed or the claim is
   * unbound, the default is a Ready node on which the claim's pods can run.
   */
  readonly node?: string | undefined;
  /** Whether the claim's existing files may go to the trash. */
  readonly replace: boolean;
  /** If true, extended attributes and ACLs that the node can't store cause a warning instead of a failure. */
  readonly dropAttributes?: boolean | undefined;
  /** If true, a claim that awaits its data goes on waiting afterwards. */
  readonly awaitsMore?: boolean;
  /** The disk space that the files need, if it is known. The node must have it, and `inodes`, before any pod is stopped. */
  readonly sizeBytes?: number | undefined;
  readonly inodes?: number | undefined;
}

/** A replacement with a directory on `node` that no volume uses. It is renamed, and so needs no space. */
export interface Recovery extends Omit<Replacement, 'archive'> {
  readonly directory: string;
}

export interface Replaced {
  /** The node that now has the claim's data. Undefined if all nodes share the directory. */
  readonly node: string | undefined;
}

/** Returns an empty tar archive, which consists of two zero blocks. */
export const emptyArchive = (): readonly Uint8Array[] => [new Uint8Array(1024)];

/**
 * Stops the claim's pods, replaces its files with those of an archive, and lets the pods start again. If the old copy
 * is missing or stranded on a removed node, it is never deleted and never mounted again.
 * @throws OperatingError `VOLUME_UNUSABLE`, `VOLUME_HELD` or `VOLUME_TRANSFER_FAILED` if the replacement failed and the
 *   claim is unchanged
 * @throws OperatingError `VOLUME_UNCERTAIN` if it is unknown whether the data was replaced
 */
export async function replaceClaim(
  context: VolumeContext,
  claim: ClaimName,
  replacement: Replacement | Recovery,
): Promise<Replaced> {
  await provision(context, claim, replacement.node);
  // Run all checks before locking the claim, so that a rejected replacement does not stop any pod.
  const before = await getVolume(context, claim);
  await checkNotShared(context, claim, before.metadata.name);
  const { node } = await planReplacement(context, { claim, volume: before, replacement });
  const { sizeBytes: bytes, inodes } = replacement;
  if (bytes !== undefined) await checkSpace(await surveyNodes(context), claim, { node, bytes, inodes });
  const hold = await acquireHold(context, claim, 'the replacement of its data');
  const { volume } = hold;
  const home = nodeOfVolume(volume);
  let plan: Plan;
  try {
    await hold.stopPods(home === everyNode ? replacement.node : undefined);
    // Plan again, because the pods may have written files since the first check.
    plan = await planReplacement(hold.context, { claim, volume, replacement });
    const source = 'archive' in replacement ? { archive: replacement.archive(hold.context.signal) } : replacement;
    await switchCopy(hold, { ...plan, claim, source, dropAttributes: replacement.dropAttributes });
  } finally {
    await hold.release();
  }
  if (replacement.awaitsMore !== true) await releaseClaim(context, claim);
  if (plan.replaced) {
    await trashReplacedCopy(context, volume, plan.replaced).catch((error: unknown) =>
      context.report(
        `Warning: the previous files were not deleted (${errorMessageOf(error)}); \`flotilla volume list\` shows where they are`,
      ),
    );
  }
  return { node: home === undefined ? undefined : plan.node };
}

/**
 * Gives an empty directory to a claim whose data is missing or stranded on a removed node. No data is deleted. Errors
 * from `replaceClaim` are rethrown.
 * @returns undefined if the claim only awaited its data after a restore, and was released with its volume as it is
 * @throws OperatingError `VOLUME_UNUSABLE` if the claim's data is neither missing nor stranded
 */
export async function resetClaim(
  context: VolumeContext,
  claim: ClaimName,
  { node }: Pick<Replacement, 'node'>,
): Promise<Replaced | undefined> {
  const rows = (await listClaims(context, claim)).filter(({ name }) => name === claim.name);
  if (rows.every(({ problem }) => problem === undefined) && (await releaseClaim(context, claim))) return undefined;
  const volume = await getVolume(context, claim);
  const found = await findVolume(await surveyNodes(context), volume, sourceNode(claim, volume, node));
  if (found.state !== 'missing' && found.state !== 'stranded')
    throw unusableClaimError(claim, found.problem ?? 'has not lost its data, so there is nothing to reset');
  if (found.state === 'missing' || nodeOfVolume(volume) !== everyNode)
    return replaceClaim(context, claim, { archive: emptyArchive, node, replace: false });
  // The volume has a separate directory on every node, so it is enough to drop the removed node from the
  // PersistentVolume annotation that lists those directories.
  await changeVolume(context, volume.metadata.name, (current) => {
    const kept = [...(recordedDirectories(current) ?? [])].filter(([name]) => name !== node);
    return withAnnotations(current, { [directoriesAnnotation]: JSON.stringify(Object.fromEntries(kept)) });
  });
  return { node };
}

interface Plan {
  readonly node: string;
  readonly replaced: Finding | undefined;
  readonly needsFiles: boolean;
}

interface Planning {
  readonly claim: ClaimName;
  readonly volume: PersistentVolume;
  readonly replacement: Replacement | Recovery;
}

async function planReplacement(context: VolumeContext, { claim, volume, replacement }: Planning): Promise<Plan> {
  const home = nodeOfVolume(volume);
  if (home === everyNode && !recordedDirectories(volume))
    throw unusableClaimError(claim, 'has no record of its directories yet: upgrade the servers, and try again');
  const survey = await surveyNodes(context);
  const found = await findVolume(survey, volume, sourceNode(claim, volume, replacement.node));
  const { state, directory } = found;
  if (state === 'unreachable') throw unusableClaimError(claim, found.problem ?? '');
  const { hasFiles } =
    state === 'present'
      ? await askKubelet(context, { node: found.node, operation: 'measure', query: { directory } })
      : { hasFiles: false };
  if (hasFiles && !replacement.replace) {
    const alternative = 'directory' in replacement ? ', and --as NAME creates another claim' : '';
    throw unusableClaimError(claim, `has files: --replace moves them to the trash${alternative}`);
  }
  const plan = { replaced: state === 'present' ? found : undefined, needsFiles: hasFiles };
  if (home === undefined) {
    if (replacement.node !== undefined && !survey.nodes.has(replacement.node))
      throw unusableClaimError(claim, `can't go to node ${replacement.node}, which does not exist`);
    return { ...plan, node: found.node };
  }
  const node = replacement.node ?? (state === 'stranded' ? await chooseNode(context, claim, survey) : found.node);
  requireTarget(claim, node, survey);
  return { ...plan, node };
}

/**
 * Returns the Node that should receive a claim's data.
 * @throws OperatingError `VOLUME_UNUSABLE` if the node does not exist, is not Ready, or stores no volumes
 */
export function requireTarget(claim: ClaimName, name: string, survey: Survey): Node {
  const node = survey.nodes.get(name);
  if (node && isReady(node) && keepsVolumes(node)) return node;
  const why = !node ? 'does not exist' : isReady(node) ? 'keeps no volumes' : 'is not Ready';
  throw unusableClaimError(claim, `can't go to node ${name}, which ${why}`);
}

/**
 * Chooses a node for a claim. It prefers a node on which the claim's pods can run, then one that has those pods' other
 * claims, then an uncordoned one, then the one with the fewest claims.
 */
async function chooseNode(context: VolumeContext, claim: ClaimName, survey: Survey): Promise<string> {
  const running = survey.running.flatMap((name) => survey.nodes.get(name) ?? []);
  const candidates = running.some(keepsVolumes) ? running.filter(keepsVolumes) : running;
  const [claimPods, claims] = await Promise.all([listClaimPods(context, claim), listClaims(context)]);
  const companions = new Set(claimPods.flatMap(claimNamesOf));
  const ranked = candidates.map((node) => {
    const here = claims.filter((one) => one.node === node.metadata.name && !one.isPerNode);
    return {
      name: node.metadata.name,
      obstacles: claimPods.flatMap((pod) => whyNotSchedulable(pod, node) ?? []),
      isCordoned: node.spec?.unschedulable === true,
      hasCompanion: here.some(({ namespace, name }) => namespace === claim.namespace && companions.has(name)),
      claimCount: here.length,
    };
  });
  const [best] = ranked.sort(
    (a, b) =>
      a.obstacles.length - b.obstacles.length ||
      Number(b.hasCompanion) - Number(a.hasCompanion) ||
      Number(a.isCordoned) - Number(b.isCordoned) ||
      a.claimCount - b.claimCount,
  );
  if (!best) throw unusableClaimError(claim, 'needs a node, and none is Ready');
  const [obstacle] = best.obstacles;
  if (obstacle !== undefined)
    throw unusableClaimError(claim, `has no node that suits its pods (${obstacle}); --node chooses one anyway`);
  return best.name;
}

/**
 * Triggers provisioning for an unbound claim that is waiting for its first pod, by selecting a node as the scheduler
 * would. Waits until the claim has a volume.
 */
async function provision(context: VolumeContext, claim: ClaimName, asked: string | undefined): Promise<void> {
  const { api, signal, report } = context;
  const found = await getClaim(context, claim);
  if (found.spec.volumeName) return;
  const name = storageClassNameOf(found);
  const storageClass =
    name === '' ? undefined : await unlessNotFound(api.resource(storageClasses).get({ name }, { signal }));
  if (storageClass?.provisioner !== localProvisioner)
    throw unusableClaimError(claim, 'has no volume, and no StorageClass of the built-in provisioner');
  const survey = await surveyNodes(context);
  const node = asked ?? (await chooseNode(context, claim, survey));
  if (!survey.running.includes(node))
    throw unusableClaimError(claim, `can't go to node ${node}, which is not a Ready node`);
  const body = { metadata: { annotations: { [selectedNodeAnnotation]: node } } };
  await api.resource(persistentVolumeClaims).patch(claim, { type: 'application/merge-patch+json', body }, { signal });
  report(`provisioning a volume for claim ${nameKey(claim)}`);
  const problem = await findLastingProblem(context, async ({ measure }) =>
    (await measure(getClaim(context, claim))).spec.volumeName ? undefined : `claim ${nameKey(claim)} has no volume yet`,
  );
  if (problem !== undefined) throw unusableClaimError(claim, 'has got no volume: its events say why');
}
