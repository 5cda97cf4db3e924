/**
 * Keeps a pod from inheriting the rights of the pod that had its address before.
 *
 * - The policies' rules treat the address as the old pod until they are rewritten, which a huge policy can delay by seconds. If a rewrite
 *   is slow, the address is closed meanwhile.
 * - Policies do not apply to connections that the kernel already tracks. A tenant could open one to its own pod, delete that pod, and keep
 *   sending until an isolated pod gets the address. So the address's conntrack entries are deleted.
 */
import { type Clock, type IpFamily, type Logger, type Timer, ipFamilyOf, errorMessageOf } from '@flotilla/base';
import { runProgram } from '@flotilla/base/child-process';
import { toolEnvironment } from '@flotilla/linux';
import type { NftTable } from '../nftables/nft-table.ts';

export interface VacatedAddresses {
  /** Called when a pod has given up an address. */
  add(address: string, origin: { readonly wasOnNode: boolean }): void;
  /**
   * Runs a rewrite of the rules, which must read the pods after this call.
   * @param rewrite resolves with a test for whether the kernel's connections of a vacated address matter to this node's policies
   */
  during(rewrite: () => Promise<(vacated: Vacated) => boolean>): Promise<void>;
}

export interface Vacated {
  readonly address: string;
  readonly wasOnNode: boolean;
}

export interface VacatedOptions {
  /** Tables with the set `vacated`. */
  readonly tables: readonly { readonly family: IpFamily; readonly table: Pick<NftTable, 'apply'> }[];
  /** Called if the program `conntrack` can't be started. */
  readonly onConntrackMissing: () => void;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** No container of a new pod starts this soon after the old pod has ended. */
const closeAfterMs = 200;

export function trackVacatedAddresses({ tables, onConntrackMissing, clock, logger }: VacatedOptions): VacatedAddresses {
  /** The addresses that the rules in the kernel may still take for their old pods. */
  const outdated = new Set<Vacated>();
  let timer: Timer | undefined;
  let isClosing = false;
  let forgetting = Promise.resolve();

  const closeOutdated = (): void => {
    timer = undefined;
    isClosing = outdated.size > 0;
    for (const { family, table } of tables) {
      const addresses = [...outdated].map(({ address }) => address).filter((address) => ipFamilyOf(address) === family);
      const elements = addresses.map((address) => ['vacated', address, ''] as const);
      table.apply([{ sets: new Map(), chains: new Map(), elements }]).catch((error: unknown) => {
        logger.warn('failed to close the addresses of deleted pods', { reason: errorMessageOf(error) });
      });
    }
  };
  const forgetConnections = async (address: string): Promise<void> => {
    // A connection through a Service has its pod's address only in the reply. The program also fails if it finds no entry.
    for (const side of ['--orig-src', '--reply-src']) {
      await runProgram(['conntrack', '--delete', side, address], { env: toolEnvironment() }).catch(onConntrackMissing);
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
      for (const vacated of covered) outdated.delete(vacated);
      for (const { address } of covered.filter(matters)) forgetting = forgetting.then(() => forgetConnections(address));
      if (isClosing || outdated.size === 0) timer?.cancel();
      if (isClosing) closeOutdated();
      else if (outdated.size === 0) timer = undefined;
    },
  };
}
