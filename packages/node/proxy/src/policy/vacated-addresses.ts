/**
 * Prevents a new pod from inheriting the network access of a deleted pod whose IP address it reuses.
 *
 * - Until the NetworkPolicy rules are rewritten, they treat the address as the old pod, and a huge policy can delay the
 *   rewrite by seconds. If a rewrite is slow, the address is blocked until the rewrite finishes.
 * - Policies do not apply to connections that conntrack already tracks. A tenant could open a connection to its own
 *   pod, delete that pod, and keep sending until an isolated pod is assigned the address. So the conntrack entries of
 *   the address are deleted.
 */
import { type Clock, type IpFamily, type Logger, type Timer, ipFamilyOf, errorMessageOf } from '@flotilla/base';
import { deleteConnectionsOf } from '@flotilla/linux';
import type { NftTable } from '../nftables/nft-table.ts';

export interface VacatedAddresses {
  /** Records that a pod has released its IP address. */
  add(address: string, origin: { readonly wasOnNode: boolean }): void;
  /**
   * Runs a rewrite of the policy rules. Afterwards it deletes the conntrack entries of the addresses that were
   * released before the call, where needed, and unblocks these addresses. If it rejects, they stay blocked.
   * @param rewrite must read the current pods when it is called. Resolves to a predicate that is true if the conntrack
   *   entries of a released address affect this node's policies.
   */
  during(rewrite: () => Promise<(vacated: Vacated) => boolean>): Promise<void>;
}

export interface Vacated {
  readonly address: string;
  readonly wasOnNode: boolean;
}

export interface VacatedOptions {
  /** The nftables table of each IP family that contains the set `vacated`, whose addresses are blocked. */
  readonly tables: readonly { readonly family: IpFamily; readonly table: Pick<NftTable, 'apply'> }[];
  readonly clock: Clock;
  readonly logger: Logger;
}

/**
 * How long after a pod releases its IP address the address is blocked, if the NetworkPolicy rules have not been
 * rewritten by then. The delay is safe, because a new pod that reuses the address cannot start a container this
 * quickly.
 */
const closeAfterMs = 200;

export function trackVacatedAddresses({ tables, clock, logger }: VacatedOptions): VacatedAddresses {
  /** The released addresses that the rules in the kernel may still attribute to their previous pods. */
  const outdated = new Set<Vacated>();
  let timer: Timer | undefined;
  let isClosing = false;

  const closeOutdated = (): void => {
    timer = undefined;
    isClosing = outdated.size > 0;
    for (const { family, table } of tables) {
      const addresses = [...outdated].map(({ address }) => address).filter((address) => ipFamilyOf(address) === family);
      const elements = addresses.map((address) => ['vacated', address, ''] as const);
      table.apply([{ sets: new Map(), chains: new Map(), elements }]).catch((error: unknown) => {
        logger.warn('failed to block the addresses of deleted pods', { reason: errorMessageOf(error) });
      });
    }
  };

  return {
    add(address, { wasOnNode }) {
      outdated.add({ address, wasOnNode });
      timer ??= clock.after(closeAfterMs, closeOutdated, { unref: true });
    },
    async during(rewrite) {
      const covered = [...outdated];
      const matters = await rewrite();
      await deleteConnectionsOf(covered.filter(matters).map(({ address }) => address));
      for (const vacated of covered) outdated.delete(vacated);
      if (isClosing || outdated.size === 0) timer?.cancel();
      if (isClosing) closeOutdated();
      else if (outdated.size === 0) timer = undefined;
    },
  };
}
