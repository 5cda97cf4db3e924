/**
 * The VolumeBinding plugin restricts a pod to the nodes that can access its volumes. It also picks volumes for
 * `WaitForFirstConsumer` PVCs on the chosen node. The plugin writes that choice to the API, waits for the volume
 * controller or a driver to bind or provision the volumes, and only then lets the pod be bound.
 */
import {
  type Node,
  type PersistentVolumeClaim,
  type Pod,
  boundByControllerAnnotation,
  isBound,
  nodes as nodeKind,
  persistentVolumeClaims,
  persistentVolumes,
  pods,
  selectedNodeAnnotation,
} from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import { OperatingError, memoizedWeakly, poll } from '@flotilla/base';
import type { Placement, Plugin, PluginContext } from '../../framework/plugin.ts';
import type { NodeTable } from '../../nodes/node-table.ts';
import { listPodClaims } from '../../volumes/pod-claims.ts';
import type { ShapePoint } from '../node-resources/scoring-strategy.ts';
import { capacityScore, defaultShape } from './capacity-score.ts';
import { type ClaimState, computeClaimState } from './claim-state.ts';
import { type VolumeChoice, type VolumeChooser, isVolumeReachable, volumeChooser } from './node-volumes.ts';

export interface VolumeBindingArgs {
  /** Seconds to wait for a pod's volumes to be bound before the pod is scheduled again. Default: 600. */
  readonly bindTimeoutSeconds?: number | undefined;
  /** Maps the utilization of a node's storage to its score. */
  readonly shape?: readonly ShapePoint[] | undefined;
}

type Ready = Extract<ClaimState, { readonly outcome: 'ready' }>;

const pollMs = 100;

export function volumeBinding(
  context: PluginContext,
  { bindTimeoutSeconds = 600, shape = defaultShape }: VolumeBindingArgs = {},
): Plugin<VolumeChooser, VolumeChooser> {
  const { cache, clock } = context;
  /**
   * Maps a pod's UID to the volume choices for its PVCs. The chosen volumes are unavailable to other pods until the
   * informer caches show them as bound.
   */
  const reserved = new Map<string | undefined, readonly VolumeChoice[]>();
  let table: NodeTable | undefined;
  /** The chooser of the latest preFilter, which the same cycle's preScore takes over with its answers. */
  let filtered: { readonly pod: Pod; readonly choose: VolumeChooser } | undefined;

  const chooserFor = (state: Ready): VolumeChooser =>
    volumeChooser({ state, pending: [...reserved.values()].flat() }, context);

  /**
   * Returns true if all of the pod's PVCs are bound to volumes without node affinity, so that no filtering is needed.
   */
  const isAtHomeAnywhere = ({ bound, waiting }: Ready): boolean =>
    waiting.length === 0 &&
    bound.every(({ spec }) => {
      const volume = cache(persistentVolumes).get(spec.volumeName ?? '');
      return volume !== undefined && volume.spec.nodeAffinity?.required === undefined;
    });

  const { write, presentNode, isDone } = claimBinder(context);

  return {
    name: 'VolumeBinding',
    events: { nodeAdded: () => true, nodeLabelsChanged: () => true, storageChanged: () => true },
    preFilter(pod, nodes) {
      [table, filtered] = [nodes, undefined];
      if (listPodClaims(pod).length === 0) return { outcome: 'skip' };
      const state = computeClaimState(pod, context);
      if (state.outcome === 'blocked') {
        return { outcome: 'reject', rejection: { reasons: [state.reason], resolvable: false } };
      }
      if (isAtHomeAnywhere(state)) return { outcome: 'skip' };
      filtered = { pod, choose: state.waiting.length === 0 ? chooserFor(state) : memoizedWeakly(chooserFor(state)) };
      return { outcome: 'filter', state: filtered.choose };
    },
    filter(_pod, nodes, row, choose) {
      const found = choose(nodes.node(row));
      return 'reasons' in found ? found : undefined;
    },
    preScore(pod) {
      const state = listPodClaims(pod).length === 0 ? undefined : computeClaimState(pod, context);
      if (state?.outcome !== 'ready' || state.waiting.length === 0) return { outcome: 'skip' };
      return { outcome: 'score', state: filtered?.pod === pod ? filtered.choose : chooserFor(state) };
    },
    score(_pod, nodes, row, choose) {
      const found = choose(nodes.node(row));
      return 'reasons' in found ? 0 : capacityScore(found, shape);
    },
    reserve({ pod, node }) {
      const row = listPodClaims(pod).length === 0 ? undefined : table?.rowOf(node);
      if (row === undefined || !table) return undefined;
      const state = computeClaimState(pod, context);
      if (state.outcome === 'blocked') return { reasons: [state.reason], resolvable: false };
      const found = chooserFor(state)(table.node(row));
      if ('reasons' in found) return found;
      if (found.length > 0) reserved.set(pod.metadata.uid, found);
      return undefined;
    },
    unreserve: ({ pod }: Placement) => void reserved.delete(pod.metadata.uid),
    async preBind({ pod, node }, signal) {
      const choices = reserved.get(pod.metadata.uid);
      if (!choices) return;
      for (const choice of choices) await write(choice, node, signal);
      const isBound = (): boolean => choices.every((choice) => isDone(choice, presentNode({ pod, node })));
      if (!(await poll(isBound, { clock, signal, interval: pollMs, timeoutMs: bindTimeoutSeconds * 1000 })))
        throw new OperatingError('VOLUMES_LATE', 'binding volumes: timed out waiting for the condition');
      reserved.delete(pod.metadata.uid);
    },
  };
}

/**
 * Creates the functions that write the volume choices for a pod's PVCs to the API, and that check the informer caches
 * for whether the PVCs are bound.
 */
function claimBinder({ cache, client }: PluginContext) {
  const write = async (choice: VolumeChoice, node: string, signal: AbortSignal): Promise<void> => {
    const { namespace, name, uid, resourceVersion } = choice.claim.metadata;
    if (choice.type === 'provision') {
      const body = { metadata: { annotations: { [selectedNodeAnnotation]: node } } };
      await client
        .resource(persistentVolumeClaims)
        .patch({ namespace, name }, { type: 'application/merge-patch+json', body }, { signal });
      return;
    }
    const { volume } = choice;
    const claimRef = { apiVersion: 'v1', kind: 'PersistentVolumeClaim', namespace, name, uid, resourceVersion };
    const annotations = { ...volume.metadata.annotations, [boundByControllerAnnotation]: 'yes' };
    const bound = { ...volume, metadata: { ...volume.metadata, annotations }, spec: { ...volume.spec, claimRef } };
    await client.resource(persistentVolumes).update(bound, { signal });
  };

  /**
   * Returns the current Node object for a placement.
   * @throws OperatingError if the pod or the node was deleted while the pod waited for its volumes
   */
  const presentNode = ({ pod, node }: Placement): Node => {
    if (cache(pods).get(keyOf(pod))?.metadata.uid !== pod.metadata.uid) {
      throw new OperatingError('POD_GONE', `pod ${keyOf(pod)} was deleted`);
    }
    const present = cache(nodeKind).get(node);
    if (!present) throw new OperatingError('NODE_GONE', `node ${node} was deleted`);
    return present;
  };

  /**
   * Returns true if the PVC is bound to a volume that the node can access.
   * @throws OperatingError if the PVC was deleted, the driver rejected the chosen node, or the node cannot access the
   *   bound volume
   */
  const isDone = ({ type, claim }: VolumeChoice, node: Node): boolean => {
    const { name } = node.metadata;
    const current: PersistentVolumeClaim | undefined = cache(persistentVolumeClaims).get(keyOf(claim));
    if (!current) throw new OperatingError('CLAIM_GONE', `claim ${keyOf(claim)} was deleted`);
    if (isBound(current)) {
      const volume = cache(persistentVolumes).get(current.spec.volumeName ?? '');
      if (!volume || isVolumeReachable(volume, node)) return volume !== undefined;
      throw new OperatingError('VOLUME_ELSEWHERE', `node ${name} cannot access the volume of claim ${keyOf(claim)}`);
    }
    const isOld = current.metadata.resourceVersion === claim.metadata.resourceVersion;
    if (type === 'provision' && !isOld && current.metadata.annotations?.[selectedNodeAnnotation] !== name) {
      throw new OperatingError(
        'PROVISIONING_FAILED',
        `provisioning failed for PVC ${JSON.stringify(claim.metadata.name)}`,
      );
    }
    return false;
  };

  return { write, presentNode, isDone };
}
