/** All claims with their state, for `flotilla volume list`, `status`, backups, and the commands that remove a node. */
import {
  type PersistentVolume,
  type PersistentVolumeClaim,
  directoryOnNode,
  everyNode,
  nodeOfVolume,
  persistentVolumeClaims,
  persistentVolumes,
  readHold,
  sharedVolumeLabel,
  timestamp,
  volumeDirectoryName,
} from '@flotilla/api';
import { nameKey } from '@flotilla/api-client';
import { errorMessageOf } from '@flotilla/base';
import { type ClaimState, type Survey, findVolume, keepsVolumes, nodesWithData, surveyNodes } from './claim-state.ts';
import type { ClaimName, QuietContext } from './context.ts';
import { askKubelet } from './kubelet-calls.ts';

/** On a claim: when its last complete backup was taken, in RFC 3339. */
const lastBackupAnnotation = 'flotilla.dev/last-backup';

export interface ClaimInfo extends ClaimName {
  readonly uid: string;
  /** The name of the PersistentVolume. */
  readonly volume: string | undefined;
  /** Undefined if all nodes share the directory, and for a claim that is unbound or external. */
  readonly node: string | undefined;
  /** Such a claim is listed once for each node on which it has data. */
  readonly isPerNode: boolean;
  readonly state: ClaimState;
  /** Set for an external claim that leads to the directory of another Compose project's claim. */
  readonly isLink?: true;
  /** A sentence with the remedy, if the claim is missing, stranded or unreachable. */
  readonly problem: string | undefined;
  /** Only with `measures`. */
  readonly usedBytes: number | undefined;
  /** Earlier copies of the volume that are kept but never mounted. Only with `measures`. */
  readonly unusedCopies: readonly { readonly node: string; readonly path: string }[];
  readonly lastBackupMs: number | undefined;
  /** The purpose of the claim's hold. */
  readonly heldFor: string | undefined;
}

export interface ListOptions {
  /** Default: all namespaces. */
  readonly namespace?: string | undefined;
  /** Also finds the used size of each claim, which reads all its directories, and its unused copies. Default: false. */
  readonly measures?: boolean;
}

export async function listClaims(
  context: QuietContext,
  { namespace, measures = false }: ListOptions = {},
): Promise<readonly ClaimInfo[]> {
  const { api, signal } = context;
  const { items: claims } = await api.resource(persistentVolumeClaims).list({ namespace, signal });
  if (claims.length === 0) return [];
  const { items } = await api.resource(persistentVolumes).list({ signal });
  const volumes = new Map(items.map((volume) => [volume.metadata.name, volume]));
  // The directories are listed after the volumes, so a directory that is recorded has been created by then.
  const survey = await surveyNodes(context);
  const describe = (claim: PersistentVolumeClaim): Promise<readonly ClaimInfo[]> => {
    const volume = volumes.get(claim.spec.volumeName ?? '');
    const isBound = volume?.spec.claimRef?.uid === claim.metadata.uid;
    return describeClaim(context, { claim, volume: isBound ? volume : undefined, survey, measures });
  };
  if (!measures) return (await Promise.all(claims.map(describe))).flat();
  // One claim at a time, to spare the disks.
  const rows: ClaimInfo[] = [];
  for (const claim of claims) rows.push(...(await describe(claim)));
  return rows;
}

interface Describing {
  readonly claim: PersistentVolumeClaim;
  readonly volume: PersistentVolume | undefined;
  readonly survey: Survey;
  readonly measures: boolean;
}

async function describeClaim(
  context: QuietContext,
  { claim, volume, survey, measures }: Describing,
): Promise<readonly ClaimInfo[]> {
  const { namespace = '', name, uid = '', annotations } = claim.metadata;
  const row: ClaimInfo = {
    namespace,
    name,
    uid,
    volume: volume?.metadata.name,
    node: undefined,
    isPerNode: volume !== undefined && nodeOfVolume(volume) === everyNode,
    state: 'unused',
    problem: undefined,
    usedBytes: undefined,
    unusedCopies: [],
    lastBackupMs: Date.parse(annotations?.[lastBackupAnnotation] ?? '') || undefined,
    heldFor: volume && readHold(volume)?.purpose,
  };
  if (!volume && claim.status?.phase === 'Lost') {
    const problem = `claim ${nameKey(row)} has lost its PersistentVolume ${claim.spec.volumeName}: create that again, or replace the claim`;
    return [{ ...row, state: 'missing', problem }];
  }
  if (!volume) return [row];
  if (volume.metadata.labels?.[sharedVolumeLabel] !== undefined) return [{ ...row, state: 'external', isLink: true }];
  if (volumeDirectoryName(volume) === undefined) return [{ ...row, state: 'external' }];
  const places = nodeOfVolume(volume) === undefined ? [undefined] : nodesWithData(volume, survey.nodes.values());
  const describePlace = async (node: string | undefined): Promise<ClaimInfo> => {
    const { state, problem, directory, node: asked } = await findVolume(survey, volume, node);
    const found = { ...row, node, state, problem: problem && `claim ${nameKey(row)} ${problem}` };
    if (!measures) return found;
    const keepers = [...survey.nodes.values()].filter(keepsVolumes).map(({ metadata }) => metadata.name);
    const unusedCopies = await findUnusedCopies(
      survey,
      volume,
      node === undefined || row.isPerNode ? [asked] : keepers,
    );
    if (state !== 'present') return { ...found, unusedCopies };
    try {
      const { bytes } = await askKubelet(context, { node: asked, operation: 'measure', query: { directory } });
      return { ...found, unusedCopies, usedBytes: bytes };
    } catch (error) {
      context.signal.throwIfAborted();
      return {
        ...found,
        state: 'unreachable',
        problem: `claim ${nameKey(row)} can't be measured: ${errorMessageOf(error)}`,
      };
    }
  };
  return places.length === 0 ? [row] : Promise.all(places.map(describePlace));
}

async function findUnusedCopies(
  survey: Survey,
  volume: PersistentVolume,
  nodes: readonly string[],
): Promise<ClaimInfo['unusedCopies']> {
  const home = nodeOfVolume(volume) ?? everyNode;
  const onNode = async (node: string): Promise<ClaimInfo['unusedCopies']> => {
    const listing = await survey.listing(node);
    if (typeof listing === 'string') return [];
    const used = home === everyNode || home === node ? directoryOnNode(volume, node)?.name : undefined;
    return listing.directories
      .filter((name) => name.startsWith(`${volume.metadata.name}_`) && name !== used)
      .map((name) => ({ node, path: `${listing.path}/${name}` }));
  };
  return (await Promise.all(nodes.map(onNode))).flat();
}

/** Records the time of a claim's last complete backup, which `flotilla volume list` shows. */
export async function recordBackup({ api, signal }: QuietContext, claim: ClaimName, timeMs: number): Promise<void> {
  const body = { metadata: { annotations: { [lastBackupAnnotation]: timestamp(timeMs) } } };
  await api.resource(persistentVolumeClaims).patch(claim, { type: 'application/merge-patch+json', body }, { signal });
}
