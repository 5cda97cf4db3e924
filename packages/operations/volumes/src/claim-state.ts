/**
 * Determines where a PersistentVolumeClaim's data is and whether it is intact. The PersistentVolume records where the
 * data should be, and the node's kubelet reports whether the directory really exists.
 */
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
import { errorMessageOf, sizeText, shellWord } from '@flotilla/base';
import { type ClaimName, type QuietContext, unusableClaimError } from './context.ts';
import { type Copy, askKubelet } from './kubelet-calls.ts';

export type ClaimState = 'present' | 'unused' | 'missing' | 'stranded' | 'unreachable' | 'external';

/** The state of a volume's directory on one node. */
export interface Finding extends Copy {
  readonly state: Exclude<ClaimState, 'external'>;
  /**
   * A description of the problem, which completes a sentence that begins with the claim's name. Undefined if the state
   * is `present` or `unused`.
   */
  readonly problem: string | undefined;
}

/** The volume directories on a node, or a string with the reason why they could not be listed. */
export type Listing = VolumeAnswers['list'] | string;

/**
 * Returns true if an administrator has declared the node's machine to be off, either by removing the Node or with the
 * `out-of-service` taint.
 */
export function isDeclaredOff(node: Node | undefined): boolean {
  return (
    !node ||
    (!isReady(node) && node.spec?.taints?.some(({ key }) => key === 'node.kubernetes.io/out-of-service') === true)
  );
}

/** Returns true if the node stores volumes in its own directory, instead of one shared by all nodes. */
export function keepsVolumes({ metadata }: Node): boolean {
  return metadata.annotations?.[removedVolumesAnnotation] !== undefined;
}

/** A snapshot of the cluster's nodes. Each node's volume directories are listed on demand, at most once. */
export interface Survey {
  readonly nodes: ReadonlyMap<string, Node>;
  /** The names of the nodes that are Ready and not simulated. */
  readonly running: readonly string[];
  listing(node: string): Promise<Listing>;
}

/** The timeout is short, because listing is fast and the machine may just have died. */
const listingSilenceMs = 15_000;

export async function surveyNodes(context: QuietContext, silenceMs = listingSilenceMs): Promise<Survey> {
  const { items } = await context.api.resource(nodes).list({ signal: context.signal });
  const byName = new Map(items.map((node) => [node.metadata.name, node]));
  const listings = new Map<string, Promise<Listing>>();
  const ask = async (node: string): Promise<Listing> => {
    if (!isReady(byName.get(node))) return node === '' ? 'no node is Ready' : `node ${node} is not Ready`;
    return askKubelet(context, { node, operation: 'list', silenceMs }).catch((error: unknown) => {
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

/**
 * Returns the nodes on which a volume has or had data. Returns an empty list if all nodes share the volume's directory.
 */
export function nodesWithData(volume: PersistentVolume, all: Iterable<Node>): readonly string[] {
  const home = nodeOfVolume(volume);
  if (home !== everyNode) return home === undefined ? [] : [home];
  return [
    ...(recordedDirectories(volume)?.keys() ?? [...all].filter(keepsVolumes).map(({ metadata }) => metadata.name)),
  ];
}

export interface Observation {
  readonly nodeName: string;
  /** The Node object. Undefined if the node has been removed. */
  readonly node: Node | undefined;
  readonly listing: Listing;
}

export function judgeVolume(volume: PersistentVolume, { nodeName, node, listing }: Observation): Finding {
  const { name: directory = '', wasCreated = true } = directoryOnNode(volume, nodeName) ?? {};
  const found = (state: Finding['state'], problem?: string): Finding => ({ node: nodeName, directory, state, problem });
  const home = nodeOfVolume(volume);
  if (home !== undefined && isDeclaredOff(node)) {
    const where = `is stranded on node ${nodeName}, which ${node ? 'is out of service' : 'has been removed'}`;
    const comeback = node
      ? 'start it, and remove the taint node.kubernetes.io/out-of-service'
      : 'run `flotilla init` or `flotilla join` on it again, under the same node name';
    const otherwise = missingVolumeRemedy(volume, nodeName, { mayReturn: true });
    return found('stranded', `${where}. If the machine still has its disk, ${comeback}. Otherwise ${otherwise}`);
  }
  if (typeof listing === 'string') {
    const declare = `. If the machine is gone for good, say so with \`flotilla node remove ${shellWord(nodeName)}\``;
    return found('unreachable', `can't be reached: ${listing}${home !== undefined && !isReady(node) ? declare : ''}`);
  }
  // An existing directory counts as present even if its creation is not recorded on the PersistentVolume, because
  // a restored store may be older than the directory.
  if (listing.directories.includes(directory)) return found('present');
  if (!wasCreated) return found('unused');
  const where = `${listing.path}/${directory} is missing${home === undefined ? '' : ` on node ${nodeName}`}`;
  const remedy = missingVolumeRemedy(volume, nodeName);
  return found('missing', `has lost its data: ${where}. If its disk is not mounted, mount it. Otherwise ${remedy}`);
}

/**
 * Returns the state of a volume's directory on a node.
 * @param node one of the nodes from `nodesWithData`, or undefined if all nodes share the directory. If it is undefined,
 *   the first node that responds is used.
 */
export async function findVolume(survey: Survey, volume: PersistentVolume, node: string | undefined): Promise<Finding> {
  let nodeName = node ?? '';
  for (const candidate of node === undefined ? survey.running : []) {
    nodeName = candidate;
    if (typeof (await survey.listing(candidate)) !== 'string') break;
  }
  return judgeVolume(volume, { nodeName, node: survey.nodes.get(nodeName), listing: await survey.listing(nodeName) });
}

/**
 * Returns the PersistentVolumeClaim with this name.
 * @throws OperatingError `VOLUME_UNUSABLE` if it does not exist
 */
export async function getClaim({ api, signal }: QuietContext, claim: ClaimName): Promise<PersistentVolumeClaim> {
  const found = await unlessNotFound(api.resource(persistentVolumeClaims).get(claim, { signal }));
  if (!found)
    throw unusableClaimError(
      claim,
      'does not exist: create the PersistentVolumeClaim first, or give its namespace with -n (see `flotilla volume list -A`)',
    );
  return found;
}

/**
 * Returns the PersistentVolume that a claim is bound to.
 * @throws OperatingError `VOLUME_UNUSABLE` if the claim is missing or unbound, or the volume is not from the built-in
 *   provisioner
 */
export async function getVolume(context: QuietContext, claim: ClaimName): Promise<PersistentVolume> {
  const { api, signal } = context;
  const { metadata, spec } = await getClaim(context, claim);
  if (!spec.volumeName) throw unusableClaimError(claim, 'has no volume yet');
  const volume = await unlessNotFound(api.resource(persistentVolumes).get({ name: spec.volumeName }, { signal }));
  // Verify `claimRef`, because anyone who can create a claim can set its `volumeName` to another claim's volume.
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
 * Returns the node whose volume directory an operation should use, or undefined if all nodes share the directory.
 * @param asked the node given by the user, which is required if the volume has a directory on every node
 * @throws OperatingError `VOLUME_UNUSABLE` if a node is required but not given
 */
export function sourceNode(claim: ClaimName, volume: PersistentVolume, asked: string | undefined): string | undefined {
  const home = nodeOfVolume(volume);
  if (home !== everyNode) return home;
  if (asked === undefined) throw unusableClaimError(claim, 'has different files on each node: choose one with --node');
  return asked;
}

/** Returns one Ready node for each disk with volumes. In a local cluster, that is the first node that responds. */
export async function nodesWithDisks(survey: Survey): Promise<readonly string[]> {
  const keepers = [...survey.nodes.values()].filter(keepsVolumes);
  if (keepers.length > 0) return keepers.filter(isReady).map(({ metadata }) => metadata.name);
  for (const node of survey.running) if (typeof (await survey.listing(node)) !== 'string') return [node];
  return [];
}

/**
 * Checks that a node can take a new copy of a claim's data, without purging its trash or evicting pods.
 * @throws OperatingError `VOLUME_UNUSABLE` if it cannot
 */
export async function checkSpace(
  survey: Survey,
  claim: ClaimName,
  { node, bytes, inodes = 0 }: { readonly node: string; readonly bytes: number; readonly inodes?: number | undefined },
): Promise<void> {
  const listing = await survey.listing(node);
  if (typeof listing === 'string') throw unusableClaimError(claim, `can't go to node ${node}: ${listing}`);
  const { spareBytes = Infinity, spareInodes = Infinity, path } = listing;
  if (bytes <= spareBytes && inodes <= spareInodes) return;
  const [needed, spare] =
    bytes > spareBytes ? [sizeText(bytes), sizeText(spareBytes)] : [`${inodes} inodes`, spareInodes];
  throw unusableClaimError(
    claim,
    `needs ${needed} for a new copy, but node ${node} has only ${spare} above its eviction threshold: ` +
      `free space on the disk of ${path}, or choose another node. \`flotilla volume list -A\` shows what you can purge`,
  );
}
