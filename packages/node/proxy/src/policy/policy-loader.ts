/** Writes compiled policies to the kernel. A policy that the kernel refuses isolates its pods and allows nothing; all others are loaded. */
import type { NetworkPolicy } from '@flotilla/api';
import { type Clock, errorMessageOf } from '@flotilla/base';
import type { NftTable } from '../nftables/nft-table.ts';
import type { CompiledPolicies, CompiledPolicy } from './compile-policies.ts';
import { policyRuleset } from './policy-table.ts';

export interface PolicyLoader {
  /**
   * Calls must not overlap.
   * @param podCidrs the node's ranges for its pods
   * @throws OperatingError `NFT_FAILED` if the table can't be written even without the changed policies
   */
  load(compiled: CompiledPolicies, podCidrs: readonly string[]): Promise<void>;
}

export interface PolicyLoaderOptions {
  readonly table: Pick<NftTable, 'apply'>;
  readonly clock: Clock;
  readonly onRefused: (policy: NetworkPolicy, reason: string) => void;
  /** Called when a refused policy should be tried again. */
  readonly onRetryDue: () => void;
}

/** The kernel may have been short of memory. A new version of the policy is tried at once. */
const retryMs = 300_000;

export function createPolicyLoader({ table, clock, onRefused, onRetryDue }: PolicyLoaderOptions): PolicyLoader {
  const refused = new WeakSet<NetworkPolicy>();
  /** The keys of the parts that the kernel has accepted. */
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
    clock.after(retryMs, retry, { unref: true });
  };

  return {
    async load(compiled, podCidrs) {
      const all = [...compiled.byNamespace.values()].flat();
      const withheld = new Set(all.filter(({ policy }) => refused.has(policy)));
      const write = () => table.apply(policyRuleset(compiled, podCidrs, (policy) => withheld.has(policy)));
      /** Finds the refused policies by bisection. */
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
        // The second attempt replaces the whole table, which helps if somebody else has changed it.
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
