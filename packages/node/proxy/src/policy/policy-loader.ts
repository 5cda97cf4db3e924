/**
 * Writes compiled NetworkPolicies to nftables. If the kernel rejects the rules of one policy, that policy isolates its
 * pods and allows nothing, and all other policies are still loaded.
 */
import type { NetworkPolicy } from '@flotilla/api';
import { type Clock, errorMessageOf } from '@flotilla/base';
import type { NftTable } from '../nftables/nft-table.ts';
import type { CompiledPolicies, CompiledPolicy } from './compile-policies.ts';
import { policyRuleset } from './policy-table.ts';

export interface PolicyLoader {
  /**
   * Writes the compiled policies to the table. Calls must not overlap.
   * @param podCidrs the pod CIDRs of this node
   * @throws OperatingError `NFT_FAILED` if the table cannot be written even without the changed policies
   */
  load(compiled: CompiledPolicies, podCidrs: readonly string[]): Promise<void>;
}

export interface PolicyLoaderOptions {
  readonly table: Pick<NftTable, 'apply'>;
  readonly clock: Clock;
  readonly onRefused: (policy: NetworkPolicy, reason: string) => void;
  /** Called when it is time to retry a policy that the kernel rejected. The caller should then call `load` again. */
  readonly onRetryDue: () => void;
}

/**
 * Delay before a policy that the kernel rejected is retried, since the kernel may only have been short of memory. A new
 * version of the policy is tried immediately.
 */
const reloadDelayMs = 300_000;

export function createPolicyLoader({ table, clock, onRefused, onRetryDue }: PolicyLoaderOptions): PolicyLoader {
  const refused = new WeakSet<NetworkPolicy>();
  /** The keys of the chains and sets that the kernel accepted in the last load. */
  let accepted: ReadonlySet<string> = new Set();
  let loadedPolicies = new WeakSet<NetworkPolicy>();

  const hasChanged = ({ policy, allowance }: CompiledPolicy): boolean =>
    !loadedPolicies.has(policy) || [...(allowance?.parts.keys() ?? [])].some((key) => !accepted.has(key));
  const refuse = (policy: NetworkPolicy, reason: string): void => {
    refused.add(policy);
    onRefused(policy, reason);
    const retry = (): void => {
      refused.delete(policy);
      onRetryDue();
    };
    clock.after(reloadDelayMs, retry, { unref: true });
  };

  return {
    async load(compiled, podCidrs) {
      const all = [...compiled.byNamespace.values()].flat();
      const withheld = new Set(all.filter(({ policy }) => refused.has(policy)));
      const write = () => table.apply(policyRuleset(compiled, podCidrs, (policy) => withheld.has(policy)));
      /**
       * Adds the given policies to the table. If the write fails, bisects the list to find the policies that the kernel
       * rejects.
       */
      const admit = async (policies: readonly CompiledPolicy[]): Promise<void> => {
        for (const policy of policies) withheld.delete(policy);
        const reason = await write().then(() => undefined, errorMessageOf);
        if (reason === undefined) return;
        for (const policy of policies) withheld.add(policy);
        if (policies.length === 1 && policies[0]) return refuse(policies[0].policy, reason);
        const half = Math.ceil(policies.length / 2);
        await admit(policies.slice(0, half));
        await admit(policies.slice(half));
      };
      try {
        // Retry once: after a failed write, the next write replaces the whole table, which recovers from changes made
        // by another program.
        await write().catch(write);
      } catch {
        const suspects = all.filter((policy) => !withheld.has(policy) && hasChanged(policy));
        for (const policy of suspects) withheld.add(policy);
        await write();
        if (suspects.length > 0) await admit(suspects);
        await write();
      }
      const loaded = all.filter((policy) => !withheld.has(policy));
      loadedPolicies = new WeakSet(loaded.map(({ policy }) => policy));
      accepted = new Set(loaded.flatMap(({ allowance }) => [...(allowance?.parts.keys() ?? [])]));
    },
  };
}
