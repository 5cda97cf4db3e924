/**
 * VolumeBinding: a pod goes only to nodes that its volumes reach. Claims that wait for their first consumer get a volume near the
 * chosen node: the plugin writes the choice, the volume controller or a driver carries it out, and the pod is bound after that.
 */
import {
  type Node,
  type PersistentVolumeClaim,
  boundByControllerAnnotation,
  isBound,
  nodes as nodeKind,
  persistentVolumeClaims,
  persistentVolumes,
  pods,
  selectedNodeAnnotation,
} from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import { OperatingError, sleep } from '@flotilla/base';
import type { Placement, Plugin, PluginContext } from '../../framework/plugin.ts';
import type { NodeTable } from '../../nodes/node-table.ts';
import { listPodClaims } from '../../volumes/pod-claims.ts';
import { type ClaimState, computeClaimState } from './claim-state.ts';
import { type VolumeChoice, type VolumeChooser, isVolumeReachable, volumeChooser } from './node-volumes.ts';

export interface VolumeBindingArgs {
  /** How long a pod's volumes may take, before another node is looked for. Default: 600. */
  readonly bindTimeoutSeconds?: number | undefined;
}

type Ready = Extract<ClaimState, { readonly outcome: 'ready' }>;

const pollMs = 100;

export function volumeBinding(
  context: PluginContext,
  { bindTimeoutSeconds = 600 }: VolumeBindingArgs = {},
): Plugin<VolumeChooser> {
  const { cache, clock } = context;
  /**
   * The uid of a pod → the choices for its claims. The chosen volumes count as taken until the store shows the binding.
   */
  const reserved = new Map<string | undefined, readonly VolumeChoice[]>();
  let table: NodeTable | undefined;

  const chooserFor = (state: Ready): VolumeChooser =>
    volumeChooser({ state, pending: [...reserved.values()].flat() }, context);

  /** Whether all claims have their volumes, and every node reaches these. */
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
      table = nodes;
      if (listPodClaims(pod).length === 0) return { outcome: 'skip' };
      const state = computeClaimState(pod, context);
      if (state.outcome === 'blocked') {
        return { outcome: 'reject', rejection: { reasons: [state.reason], resolvable: false } };
      }
      return isAtHomeAnywhere(state) ? { outcome: 'skip' } : { outcome: 'filter', state: chooserFor(state) };
    },
    filter(_pod, nodes, row, choose) {
      const found = choose(nodes.node(row));
      return 'reasons' in found ? found : undefined;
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
      const endMs = clock.monotonicMs() + bindTimeoutSeconds * 1000;
      while (!choices.every((choice) => isDone(choice, presentNode({ pod, node })))) {
        if (clock.monotonicMs() >= endMs) {
          throw new OperatingError('VOLUMES_LATE', 'binding volumes: timed out waiting for the condition');
        }
        await sleep(clock, pollMs, signal);
        signal.throwIfAborted();
      }
      reserved.delete(pod.metadata.uid);
    },
  };
}

/** Writes the choices for a pod's claims, and tells from the caches when they have taken effect. */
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

  /** The node of a placement. @throws when the pod or the node was deleted during the wait */
  const presentNode = ({ pod, node }: Placement): Node => {
    if (cache(pods).get(keyOf(pod))?.metadata.uid !== pod.metadata.uid) {
      throw new OperatingError('POD_GONE', `pod ${keyOf(pod)} was deleted`);
    }
    const present = cache(nodeKind).get(node);
    if (!present) throw new OperatingError('NODE_GONE', `node ${node} was deleted`);
    return present;
  };

  /**
   * Whether the claim has its volume. @throws when the driver rejected the chosen node, or the node does not reach the
   * volume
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
