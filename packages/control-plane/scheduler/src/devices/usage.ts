/** Sums up what allocations take from each device and from each pool's shared counters. */
import type { resourceV1 as v1 } from '@flotilla/api';
import { type Amounts, type Device, type Pool, nanosOf, poolKeyOf } from './pool.ts';

export interface DeviceUse {
  /** The number of allocations of the whole device. It exceeds 1 only while a nominated pod waits for the device. */
  readonly owners: number;
  readonly shares: number;
  /** The capacity that the shares consume. */
  readonly consumed: Amounts;
}

interface PoolUse {
  version: number;
  readonly devices: Map<string, { owners: number; shares: number; readonly consumed: Map<string, bigint> }>;
  counters: { readonly pool: Pool; readonly consumed: Amounts } | undefined;
}

const nothing: Amounts = new Map();

export function addAmounts(
  sums: Map<string, bigint>,
  amounts: Iterable<readonly [string, bigint]>,
  sign: 1 | -1,
): void {
  for (const [name, amount] of amounts) sums.set(name, (sums.get(name) ?? 0n) + (sign === 1 ? amount : -amount));
}

export class Usage {
  readonly #pools = new Map<string, PoolUse>();
  #changes = 0;

  /** Returns a number that is the same for two states only if they use the pool's devices alike. */
  versionOf(pool: Pool): number {
    return this.#pools.get(pool.key)?.version ?? 0;
  }

  /** Returns the allocations of a device, or undefined if it has none. */
  of({ pool, spec }: Device): DeviceUse | undefined {
    return this.#pools.get(pool.key)?.devices.get(spec.name);
  }

  /** Returns how much of each of the pool's counters its allocated devices consume. */
  consumedCounters(pool: Pool): Amounts {
    const use = this.#pools.get(pool.key);
    if (!use) return nothing;
    if (use.counters?.pool === pool) return use.counters.consumed;
    const consumed = new Map<string, bigint>();
    for (const name of use.devices.keys()) addAmounts(consumed, pool.devices.get(name)?.counters ?? nothing, 1);
    use.counters = { pool, consumed };
    return consumed;
  }

  /** Adds one allocated device (`sign` is 1) or subtracts it (`sign` is -1). Admin access takes nothing from it. */
  count(result: v1.DeviceRequestAllocationResult, sign: 1 | -1): void {
    const { driver, pool, device, adminAccess, shareID, consumedCapacity = {} } = result;
    if (adminAccess === true) return;
    const key = poolKeyOf(driver, pool);
    const poolUse: PoolUse = this.#pools.get(key) ?? { version: 0, devices: new Map(), counters: undefined };
    const use = poolUse.devices.get(device) ?? { owners: 0, shares: 0, consumed: new Map<string, bigint>() };
    use[shareID === undefined ? 'owners' : 'shares'] += sign;
    const amounts = Object.entries(consumedCapacity).map(([name, value]) => [name, nanosOf(value)] as const);
    addAmounts(use.consumed, amounts, sign);
    poolUse.counters = undefined;
    poolUse.version = ++this.#changes;
    if (use.owners + use.shares > 0) poolUse.devices.set(device, use);
    else poolUse.devices.delete(device);
    if (poolUse.devices.size > 0) this.#pools.set(key, poolUse);
    else this.#pools.delete(key);
  }
}
