/** Pod admission for simulated nodes. As on a kubelet, a pod holds its resources until it terminates or is deleted. */
import { type Node, type Pod, type FitRejection, isFinished, fitRejection } from '@flotilla/api';
import { reduceToAdmissionFields } from './cached-pods.ts';

export class Admissions {
  /** Node → uid → the pod's demand. */
  readonly #holders = new Map<string | undefined, Map<string | undefined, Pod>>();

  /** Reserves resources for the pod. Idempotent. @returns the rejection if the pod does not fit */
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

  /** Takes notice of a pod's state. An earlier process may have started the pod. */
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
