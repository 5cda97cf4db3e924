/** Decides which NetworkPolicies keep their pods from starting on a node that can't enforce them. */
import { type NetworkPolicy, networkLabelPrefix } from '@flotilla/api';

export interface UnenforcedPolicies {
  readonly problem: string;
  /** The pods that these policies select must not start. */
  readonly policies: readonly NetworkPolicy[];
}

const isOfCompose = ({ metadata }: NetworkPolicy): boolean =>
  metadata.ownerReferences?.some(({ kind }) => kind === 'StackService') ?? false;

const networksOf = ({ spec }: NetworkPolicy): readonly string[] =>
  (spec.ingress?.[0]?.from ?? [])
    .flatMap(({ namespaceSelector, podSelector }) =>
      namespaceSelector ? [] : Object.keys(podSelector?.matchLabels ?? {}),
    )
    .filter((label) => label.startsWith(networkLabelPrefix));

/**
 * Returns the policies that ask for a restriction. Every Compose service has a policy, but a project has asked for
 * nothing if none of its services is internal, and all of them share a network.
 */
export function selectRestrictingPolicies(policies: readonly NetworkPolicy[]): readonly NetworkPolicy[] {
  /** The networks that all services of each namespace share. */
  const shared = new Map<string | undefined, readonly string[]>();
  for (const policy of policies.filter(isOfCompose)) {
    const own = policy.spec.policyTypes?.includes('Egress') === true ? [] : networksOf(policy);
    const { namespace } = policy.metadata;
    shared.set(
      namespace,
      (shared.get(namespace) ?? own).filter((network) => own.includes(network)),
    );
  }
  return policies.filter((policy) => !isOfCompose(policy) || shared.get(policy.metadata.namespace)?.length === 0);
}
