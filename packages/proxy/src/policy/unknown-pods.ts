/**
 * The rules know a pod by the address in its status, and its containers may run before the proxy has seen that address. Any policy might
 * select such a pod. So the node's unknown addresses are closed in each direction for which there is a policy.
 */
import { type Range, addressRanges, includes, merged } from '../table/ranges.ts';
import { type PolicyInput, isolates, placesOf } from './pod-rules.ts';

export interface UnknownPods {
  /** The ranges in which an unknown address may receive nothing. */
  readonly ingress: readonly Range[];
  /** The ranges in which an unknown address may send nothing. */
  readonly egress: readonly Range[];
  /** The addresses of pods in the node's ranges. Some plugins give such addresses to pods of other nodes too. */
  readonly known: readonly string[];
}

/** @param podCidrs the node's ranges for its pods */
export function unknownPods({ policies, pods, family }: PolicyInput, podCidrs: readonly string[]): UnknownPods {
  const ranges = merged(podCidrs.flatMap((cidr) => addressRanges(cidr, family)));
  const closed = (type: 'Ingress' | 'Egress') => (policies.some((policy) => isolates(policy, type)) ? ranges : []);
  const known = placesOf(pods, family).filter(({ number }) => includes(ranges, number));
  return { ingress: closed('Ingress'), egress: closed('Egress'), known: known.map(({ address }) => address) };
}
