/** Simulates the volume controller and the storage drivers on a snapshot, so that new PVCs are bound immediately. */
import {
  type KubeObject,
  type Node,
  type PersistentVolume,
  type PersistentVolumeClaim,
  type Pod,
  bindCompletedAnnotation,
  defaultClassAmong,
  matchingVolume,
  persistentVolumeClaims,
  persistentVolumes,
  selectedNodeAnnotation,
  storageClassMarks,
  storageClassNameOf,
  storageClasses,
} from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import type { PluginContext } from '../framework/plugin.ts';
import { computeClaimState } from '../plugins/volume-binding/claim-state.ts';
import { hasProvisioner, volumeChooser } from '../plugins/volume-binding/node-volumes.ts';
import { type ClusterSnapshot, createReadOnlyContext } from '../explain/snapshot.ts';

export class SimulatedVolumes {
  readonly #snapshot: ClusterSnapshot;
  readonly #context: PluginContext;

  /** @param snapshot the cluster snapshot, which this class modifies in place */
  constructor(snapshot: ClusterSnapshot) {
    this.#snapshot = snapshot;
    this.#context = createReadOnlyContext(snapshot);
  }

  /**
   * Adds a PVC unless it already exists, and binds it unless its StorageClass uses `WaitForFirstConsumer`. Provisioning
   * is assumed to succeed.
   */
  addClaim(written: PersistentVolumeClaim): void {
    const { cache } = this.#context;
    if (cache(persistentVolumeClaims).get(keyOf(written))) return;
    const storageClassName =
      written.spec.storageClassName ?? defaultClassAmong(cache(storageClasses).list(), storageClassMarks) ?? '';
    const claim = { ...written, spec: { ...written.spec, storageClassName } };
    this.#put(persistentVolumeClaims, claim);
    const storageClass = cache(storageClasses).get(storageClassNameOf(claim));
    const { volumeName = '' } = claim.spec;
    if (volumeName === '' && storageClass?.volumeBindingMode === 'WaitForFirstConsumer') return;
    const offered = cache(persistentVolumes)
      .list()
      .filter(({ metadata }) => volumeName === '' || metadata.name === volumeName);
    const volume = matchingVolume(claim, offered);
    if (volume) return this.#bind(claim, volume);
    if (volumeName !== '' || !storageClass || !hasProvisioner(storageClass)) return;
    const name = `pvc-${claim.metadata.namespace}-${claim.metadata.name}`;
    const spec = { csi: { driver: storageClass.provisioner, volumeHandle: name } };
    this.#bind(claim, { apiVersion: 'v1', kind: 'PersistentVolume', metadata: { name }, spec });
  }

  /**
   * Assigns volumes to the `WaitForFirstConsumer` PVCs of a pod that was just placed, so that later pods cannot use the
   * same volumes.
   */
  placed(pod: Pod, node: Node): void {
    const state = computeClaimState(pod, this.#context);
    if (state.outcome === 'blocked') return;
    const choices = volumeChooser({ state, pending: [] }, this.#context)(node);
    if ('reasons' in choices) return;
    for (const choice of choices) {
      if (choice.type === 'bind') this.#bind(choice.claim, choice.volume);
      else this.#put(persistentVolumeClaims, annotated(choice.claim, { [selectedNodeAnnotation]: node.metadata.name }));
    }
  }

  #bind(claim: PersistentVolumeClaim, volume: PersistentVolume): void {
    const { namespace, name } = claim.metadata;
    const bound = annotated(claim, { [bindCompletedAnnotation]: 'yes' });
    this.#put(persistentVolumeClaims, { ...bound, spec: { ...claim.spec, volumeName: volume.metadata.name } });
    this.#put(persistentVolumes, { ...volume, spec: { ...volume.spec, claimRef: { namespace, name } } });
  }

  #put<T extends KubeObject>({ plural }: { readonly plural: string }, object: T): void {
    this.#snapshot.caches.get(plural)?.put(object);
  }
}

function annotated(claim: PersistentVolumeClaim, added: Readonly<Record<string, string>>): PersistentVolumeClaim {
  return { ...claim, metadata: { ...claim.metadata, annotations: { ...claim.metadata.annotations, ...added } } };
}
