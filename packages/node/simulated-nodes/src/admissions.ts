/** Pod admission for simulated nodes. As on a kubelet, a pod holds its resources until it terminates or is deleted. */
import { type Node, type Pod, type FitRejection, isFinished, fitRejection } from '@flotilla/api';
import { reduceToAdmissionFields } from './cached-pods.ts';

export class Admissions {
  /** The admitted pods: node name → pod UID → the pod, reduced to the fields that admission reads. */
  readonly #holders = new Map<string | undefined, Map<string | undefined, Pod>>();

  /**
   * Reserves resources for the pod on its node. It is safe to call more than once for the same pod.
   * @returns the rejection if the pod does not fit, and otherwise undefined
   */
  admit(pod: Pod, { status }: Node): FitRejection | undefined {
    const holders = this.#holdersBeside(pod);
    if (holders.has(pod.metadata.uid)) return undefined;
    const demand = reduceToAdmissionFields(pod);
    const rejection = fitRejection({
      pod: demand,
      others: [...holders.values()],
      allocatable: status?.allocatable ?? {},
    });
    if (!rejection) holders.set(pod.metadata.uid, demand);
    return rejection;
  }

  /**
   * Updates the reservations from an observed pod: a finished pod releases its resources, and a started pod holds them,
   * even if an earlier process admitted it.
   */
  seen(pod: Pod): void {
    if (isFinished(pod)) this.release(pod);
    else if (pod.status?.startTime !== undefined)
      this.#holdersBeside(pod).set(pod.metadata.uid, reduceToAdmissionFields(pod));
  }

  release({ metadata, spec }: Pod): void {
    this.#holders.get(spec.nodeName)?.delete(metadata.uid);
  }

  #holdersBeside({ spec }: Pod): Map<string | undefined, Pod> {
    const holders = this.#holders.get(spec.nodeName) ?? new Map<string | undefined, Pod>();
    this.#holders.set(spec.nodeName, holders);
    return holders;
  }
}
