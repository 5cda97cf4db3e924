/**
 * Allocates pod IPs on a node. An IP is never reused while a sandbox holds it. Allocation continues after the most
 * recently allocated IP, whose position is stored on disk. That delays the reuse of a released IP, so a proxy with
 * stale endpoints reaches no pod instead of the wrong pod.
 */
import { OperatingError, assert, ipv4Text, isRecord, parseIpv4Range } from '@flotilla/base';
import { readJson, writeJson } from '@flotilla/linux';

export interface AddressRange {
  /**
   * The first usable address, as a number. The network and broadcast addresses are excluded from ranges larger than a
   * /31.
   */
  readonly first: number;
  readonly count: number;
}

export interface AddressPool {
  /**
   * Allocates and returns the next free pod IP.
   * @throws OperatingError `ADDRESSES_EXHAUSTED` if all addresses are in use
   */
  allocate(): string;
  /**
   * Marks the address of an existing sandbox as in use, at startup. The address may be outside the current CIDR if the
   * CIDR has changed.
   */
  hold(address: string): void;
  release(address: string): void;
}

/**
 * Parses an IPv4 CIDR, such as `127.20.1.0/24`, into its range of usable addresses.
 * @throws OperatingError `INVALID_POD_CIDR` if the string is not an IPv4 CIDR
 */
export function parseCidr(cidr: string): AddressRange {
  const range = parseIpv4Range(cidr);
  if (!range) throw new OperatingError('INVALID_POD_CIDR', `"${cidr}" is not an IPv4 CIDR such as 127.20.1.0/24`);
  const { first, size } = range;
  return size > 2 ? { first: first + 1, count: size - 2 } : { first, count: size };
}

export function openAddressPool({ range, path }: { readonly range: AddressRange; readonly path: string }): AddressPool {
  const held = new Set<string>();
  let cursor = readJson(path, isCursor)?.next ?? 0;
  return {
    allocate() {
      for (let tried = 0; tried < range.count; tried++) {
        const address = ipv4Text(range.first + ((cursor + tried) % range.count));
        if (held.has(address)) continue;
        cursor = (cursor + tried + 1) % range.count;
        writeJson(path, { next: cursor });
        held.add(address);
        return address;
      }
      throw new OperatingError(
        'ADDRESSES_EXHAUSTED',
        `all ${range.count} pod addresses of the node are in use; give it a larger pod CIDR`,
      );
    },
    hold(address) {
      held.add(address);
    },
    release(address) {
      assert(held.delete(address), `address ${address} is released by its holder`);
    },
  };
}

function isCursor(value: unknown): value is { readonly next: number } {
  return isRecord(value) && Number.isSafeInteger(value['next']);
}
