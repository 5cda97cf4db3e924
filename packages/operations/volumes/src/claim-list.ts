/**
 * Lists PersistentVolumeClaims with the state of their data. It is used by `flotilla volume list`, `flotilla status`,
 * backups, and the commands that remove a node.
 */
import {
  type PersistentVolume,
  type PersistentVolumeClaim,
  awaitsData,
  everyNode,
  nodeOfVolume,
  persistentVolumeClaims,
  persistentVolumes,
  readHold,
  sharedVolumeLabel,
  volumeDirectoryName,
} from '@flotilla/api';
import { nameKey } from '@flotilla/api-client';
import { errorMessageOf } from '@flotilla/base';
import { type BackupPolicy, readBackupPolicy, readBackupRecords, readOrigin } from './backup-record.ts';
import { type ClaimState, type Survey, findVolume, nodesWithData, surveyNodes } from './claim-state.ts';
import type { ClaimName, QuietContext } from './context.ts';
import { askKubelet } from './kubelet-calls.ts';

export interface ClaimInfo extends ClaimName {
  readonly uid: string;
  /** The UID of the first claim that had the files, if they were restored or undeleted into this one. */
  readonly origin?: string;
  /** The name of the PersistentVolume. */
  readonly volume: string | undefined;
  /**
   * The node that stores the claim's data. Undefined if all nodes share the directory, if the claim is unbound, or if
   * its volume is not from the built-in provisioner.
   */
  readonly node: string | undefined;
  /**
   * Whether the claim has a separate directory on each node. Such a claim is listed once for each node on which it has
   * data.
   */
  readonly isPerNode: boolean;
  readonly state: ClaimState;
  /**
   * Set if the claim has no directory of its own, and instead points to the directory of another Compose project's
   * claim.
   */
  readonly isLink?: true;
  /** The PersistentVolume that holds the files of a link. */
  readonly linkedVolume?: string;
  /** Set while the claim's pods wait for its data after a restore. */
  readonly awaitsData?: true;
  /**
   * A sentence that describes the problem and its remedy, if the claim's state is `missing`, `stranded` or
   * `unreachable`.
   */
  readonly problem: string | undefined;
  /** The size of the claim's data. Set only if the `measures` option is true. */
  readonly usedBytes: number | undefined;
  readonly lastBackupMs: number | undefined;
  readonly backupPolicy?: BackupPolicy | undefined;
  /** If a command currently holds (locks) the claim, the purpose of that hold, such as "a backup". */
  readonly heldFor: string | undefined;
}

export interface ListOptions {
  /** The namespace whose claims are listed. Default: all namespaces. */
  readonly namespace?: string | undefined;
  /** The name of the only claim to list. Default: all claims. */
  readonly name?: string;
  /** Whether to also report each claim's used size, which walks all of its directories. Default: false. */
  readonly measures?: boolean;
  /** How long a kubelet may take to list its directories. Default: 15 s. */
  readonly silenceMs?: number;
}

export async function listClaims(
  context: QuietContext,
  { namespace, name, measures = false, silenceMs }: ListOptions = {},
): Promise<readonly ClaimInfo[]> {
  const { api, signal } = context;
  const { items: all } = await api.resource(persistentVolumeClaims).list({ namespace, signal });
  const claims = all.filter(({ metadata }) => name === undefined || metadata.name === name);
  if (claims.length === 0) return [];
  const { items } = await api.resource(persistentVolumes).list({ signal });
  const volumes = new Map(items.map((volume) => [volume.metadata.name, volume]));
  // List the nodes' directories after the PersistentVolumes. Any directory that a volume records then already exists,
  // and is not falsely reported as missing.
  const survey = await surveyNodes(context, silenceMs);
  const describe = (claim: PersistentVolumeClaim): Promise<readonly ClaimInfo[]> => {
    const volume = volumes.get(claim.spec.volumeName ?? '');
    const isBound = volume?.spec.claimRef?.uid === claim.metadata.uid;
    return describeClaim(context, { claim, volume: isBound ? volume : undefined, survey, measures });
  };
  if (!measures) return (await Promise.all(claims.map(describe))).flat();
  // Measure one claim at a time to limit the load on the disks.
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
  const { namespace = '', name, uid = '' } = claim.metadata;
  const origin = volume && readOrigin(volume);
  const row: ClaimInfo = {
    namespace,
    name,
    uid,
    ...(origin !== undefined && { origin }),
    volume: volume?.metadata.name,
    node: undefined,
    isPerNode: volume !== undefined && nodeOfVolume(volume) === everyNode,
    state: 'unused',
    ...(awaitsData(claim) && { awaitsData: true }),
    problem: undefined,
    usedBytes: undefined,
    lastBackupMs: undefined,
    backupPolicy: volume && readBackupPolicy(volume),
    heldFor: volume && readHold(volume)?.purpose,
  };
  if (!volume && claim.status?.phase === 'Lost') {
    const problem = `claim ${nameKey(row)} has lost its PersistentVolume ${claim.spec.volumeName}: create that again, or replace the claim`;
    return [{ ...row, state: 'missing', problem }];
  }
  if (!volume) return [row];
  const linkedVolume = volume.metadata.labels?.[sharedVolumeLabel];
  if (linkedVolume !== undefined) return [{ ...row, state: 'external', isLink: true, linkedVolume }];
  if (volumeDirectoryName(volume) === undefined) return [{ ...row, state: 'external' }];
  const places = nodeOfVolume(volume) === undefined ? [undefined] : nodesWithData(volume, survey.nodes.values());
  const describePlace = async (node: string | undefined): Promise<ClaimInfo> => {
    const { state, problem, directory, node: asked } = await findVolume(survey, volume, node);
    const lastBackupMs = readBackupRecords(volume).find((record) => (record.node ?? node) === node)?.copiedMs;
    const found = { ...row, node, state, lastBackupMs, problem: problem && `claim ${nameKey(row)} ${problem}` };
    if (!measures || state !== 'present') return found;
    try {
      const { bytes } = await askKubelet(context, { node: asked, operation: 'measure', query: { directory } });
      return { ...found, usedBytes: bytes };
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
