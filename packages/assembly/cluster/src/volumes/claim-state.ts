/** Finds a claim's data. The cluster's records say where it should be; only a kubelet knows the rest. */
import {
  type Node,
  type PersistentVolume,
  type PersistentVolumeClaim,
  directoryOnNode,
  everyNode,
  isReady,
  missingVolumeRemedy,
  nodeOfVolume,
  nodes,
  persistentVolumeClaims,
  persistentVolumes,
  recordedDirectories,
  removedVolumesAnnotation,
  volumeDirectoryName,
} from '@flotilla/api';
import { type VolumeAnswers, unlessNotFound } from '@flotilla/api-client';
import { errorMessageOf } from '@flotilla/base';
import { type ClaimName, type QuietContext, unusableClaimError } from './context.ts';
import { type Copy, askKubelet } from './kubelet-calls.ts';

export type ClaimState = 'present' | 'unused' | 'missing' | 'stranded' | 'unreachable' | 'external';

/** The state of a volume's directory on one node. */
export interface Finding extends Copy {
  readonly state: Exclude<ClaimState, 'external'>;
  /** Completes a sentence that begins with the claim. Undefined if the state is `present` or `unused`. */
  readonly problem: string | undefined;
}

/** The directories of a node, or why they are not known. */
export type Listing = VolumeAnswers['list'] | string;

/** Whether a person has said that the node's machine is off, by removing the node or with Kubernetes' taint for that. */
export function isDeclaredOff(node: Node | undefined): boolean {
  return (
    !node ||
    (!isReady(node) && node.spec?.taints?.some(({ key }) => key === 'node.kubernetes.io/out-of-service') === true)
  );
}

/** Whether the node has a directory of its own for volumes. */
export function keepsVolumes({ metadata }: Node): boolean {
  return metadata.annotations?.[removedVolumesAnnotation] !== undefined;
}

/** The nodes, with the directories of each asked for at most once. */
export interface Survey {
  readonly nodes: ReadonlyMap<string, Node>;
  /** The Ready nodes that have a kubelet. */
  readonly running: readonly string[];
  listing(node: string): Promise<Listing>;
}

/** A listing takes no time, and `status` must not hang on a machine that has just died. */
const listingSilenceMs = 15_000;

export async function surveyNodes(context: QuietContext): Promise<Survey> {
  const { items } = await context.api.resource(nodes).list({ signal: context.signal });
  const byName = new Map(items.map((node) => [node.metadata.name, node]));
  const listings = new Map<string, Promise<Listing>>();
  const ask = async (node: string): Promise<Listing> => {
    if (!isReady(byName.get(node))) return node === '' ? 'no node is Ready' : `node ${node} is not Ready`;
    return askKubelet(context, { node, operation: 'list', silenceMs: listingSilenceMs }).catch((error: unknown) => {
      context.signal.throwIfAborted();
      return errorMessageOf(error);
    });
  };
  return {
    nodes: byName,
    running: items
      .filter((node) => isReady(node) && node.metadata.annotations?.['kwok.x-k8s.io/node'] === undefined)
      .map(({ metadata }) => metadata.name),
    listing(node) {
      const listing = listings.get(node) ?? ask(node);
      listings.set(node, listing);
      return listing;
    },
  };
}

/** The nodes on which a volume has, or had, data. Empty if all nodes share its directory. */
export function nodesWithData(volume: PersistentVolume, all: Iterable<Node>): readonly string[] {
  const home = nodeOfVolume(volume);
  if (home !== everyNode) return home === undefined ? [] : [home];
  return [
    ...(recordedDirectories(volume)?.keys() ?? [...all].filter(keepsVolumes).map(({ metadata }) => metadata.name)),
  ];
}

export interface Observation {
  readonly nodeName: string;
  /** Undefined if it has been removed. */
  readonly node: Node | undefined;
  readonly listing: Listing;
}

export function judgeVolume(volume: PersistentVolume, { nodeName, node, listing }: Observation): Finding {
  const { name: directory = '', wasCreated = true } = directoryOnNode(volume, nodeName) ?? {};
  const found = (state: Finding['state'], problem?: string): Finding => ({ node: nodeName, directory, state, problem });
  const home = nodeOfVolume(volume);
  const remedy = missingVolumeRemedy(volume, nodeName);
  if (home !== undefined && isDeclaredOff(node)) {
    const where = `is stranded on node ${nodeName}, which ${node ? 'is out of service' : 'has been removed'}`;
    return found(
      'stranded',
      `${where}. If the machine comes back with its disk, so does the data. Otherwise ${remedy}`,
    );
  }
  if (typeof listing === 'string') {
    const declare = `. If the machine is gone for good, say so with \`flotilla node remove ${nodeName}\``;
    return found('unreachable', `can't be reached: ${listing}${home !== undefined && !isReady(node) ? declare : ''}`);
  }
  // The directory counts even without a record: an older kubelet reports none, and a restored store may be older than the directory.
  if (listing.directories.includes(directory)) return found('present');
  if (!wasCreated) return found('unused');
  const where = `${listing.path}/${directory} is missing${home === undefined ? '' : ` on node ${nodeName}`}`;
  return found('missing', `has lost its data: ${where}. If its disk is not mounted, mount it. Otherwise ${remedy}`);
}

/** @param node one of `nodesWithData`. Undefined for a directory that all nodes share: the first node that answers is used. */
export async function findVolume(survey: Survey, volume: PersistentVolume, node: string | undefined): Promise<Finding> {
  let nodeName = node ?? '';
  for (const candidate of node === undefined ? survey.running : []) {
    nodeName = candidate;
    if (typeof (await survey.listing(candidate)) !== 'string') break;
  }
  return judgeVolume(volume, { nodeName, node: survey.nodes.get(nodeName), listing: await survey.listing(nodeName) });
}

/** @throws OperatingError `VOLUME_UNUSABLE` */
export async function getClaim({ api, signal }: QuietContext, claim: ClaimName): Promise<PersistentVolumeClaim> {
  const found = await unlessNotFound(api.resource(persistentVolumeClaims).get(claim, { signal }));
  if (!found)
    throw unusableClaimError(
      claim,
      'does not exist: create the PersistentVolumeClaim first, or give its namespace with -n (see `flotilla volume list -A`)',
    );
  return found;
}

/** The claim's volume, which must be of the built-in provisioner. @throws OperatingError `VOLUME_UNUSABLE` */
export async function getVolume(context: QuietContext, claim: ClaimName): Promise<PersistentVolume> {
  const { api, signal } = context;
  const { metadata, spec } = await getClaim(context, claim);
  if (!spec.volumeName) throw unusableClaimError(claim, 'has no volume yet');
  const volume = await unlessNotFound(api.resource(persistentVolumes).get({ name: spec.volumeName }, { signal }));
  // Anyone who can create a claim can name another claim's volume in it.
  if (!volume || volume.spec.claimRef?.uid !== metadata.uid)
    throw unusableClaimError(claim, `is not bound to its volume ${spec.volumeName}`);
  if (volumeDirectoryName(volume) === undefined)
    throw unusableClaimError(
      claim,
      'is not a volume of the built-in provisioner: use `kubectl cp`, or the tools of its storage',
    );
  return volume;
}

/**
 * The node whose directory an operation is about. Undefined if all nodes share the directory.
 * @param asked the user's choice, which a volume with a directory on every node needs
 * @throws OperatingError `VOLUME_UNUSABLE`
 */
export function sourceNode(claim: ClaimName, volume: PersistentVolume, asked: string | undefined): string | undefined {
  const home = nodeOfVolume(volume);
  if (home !== everyNode) return home;
  if (asked === undefined) throw unusableClaimError(claim, 'has different files on each node: choose one with --node');
  return asked;
}
