/**
 * Allocates the cluster IPs of Services. Each allocated address is recorded as an IPAddress object, which is written in
 * the same transaction as the Service.
 */
import {
  type IPAddress,
  type Service,
  internalError,
  invalidField,
  invalidObject,
  ipAddresses,
  newUid,
  services,
  timestamp,
} from '@flotilla/api';
import { type Clock, type IpFamily, type Randomness, ipFamilyOf } from '@flotilla/base';
import type { EtcdClient } from '@flotilla/store-client';
import { encodeStored } from '../../cache/version.ts';
import type { Plan } from '../behavior.ts';
import type { AddressRange } from './address-range.ts';
import type { Allocator } from './allocator.ts';
import { withFamilies } from './families.ts';
import { type ServiceRange, serviceRanges } from './ranges.ts';
import { createReservations } from './reservations.ts';

const headless = 'None';
export const managedByLabel = 'ipaddress.kubernetes.io/managed-by';
export const managedByServer = 'ipallocator.k8s.io';

export interface AddressesOptions {
  readonly client: EtcdClient;
  /**
   * The Service CIDRs that this server was started with, at most one of each IP family. Empty if none was configured.
   */
  readonly ownRanges: readonly AddressRange[];
  /** Resolves once the ServiceCIDR object for `ownRanges` exists. */
  readonly prepared: Promise<void>;
  readonly clock: Clock;
  readonly randomness: Randomness;
}

export function serviceAddresses({ client, ownRanges, prepared, clock, randomness }: AddressesOptions): Allocator {
  const addresses = createReservations({ client, prefix: ipAddresses.resource.storagePrefix, randomness });
  const readRanges = async (signal: AbortSignal): Promise<readonly ServiceRange[]> => {
    await prepared;
    return serviceRanges(client, signal);
  };

  return {
    async allocate(asked, old, signal) {
      const had = old ? clusterIpsOf(old) : [];
      if (asked.spec.type === 'ExternalName') return planOf(withAddresses(asked, undefined), had, []);
      const ranges = ownRanges.length > 0 ? ownRanges : await readRanges(signal);
      const configured = [...new Set(ranges.map(({ family }) => family))];
      const service = withFamilies(asked, { old, configured });
      if (service.spec.clusterIP === headless) return planOf(withAddresses(service, [headless]), [], []);
      const parts = [];
      for (const [index, family] of ((service.spec.ipFamilies ?? []) as readonly IpFamily[]).entries()) {
        const wanted = service.spec.clusterIPs?.[index] ?? '';
        const before = had.find((address) => ipFamilyOf(address) === family);
        parts.push(await addressFor(service, { wanted, before, family, signal }));
      }
      return planOf(service, had, parts);
    },
    release: (service) => clusterIpsOf(service).map((address) => addresses.release(address)),
  };

  /**
   * Returns the plan that assigns the addresses in `parts` to the Service, and releases the addresses in `had` that it
   * no longer uses.
   */
  function planOf(service: Service, had: readonly string[], parts: readonly Part[]): Plan {
    const given = parts.map(({ address }) => address);
    return {
      object: given.length > 0 ? withAddresses(service, given) : service,
      guards: parts.flatMap(({ guards }) => guards),
      operations: [
        ...parts.flatMap(({ operations }) => operations),
        ...had.filter((address) => !given.includes(address)).map((address) => addresses.release(address)),
      ],
    };
  }

  async function addressFor(service: Service, { wanted, before, family, signal }: AddressInput): Promise<Part> {
    const keeps = before !== undefined && (wanted === '' || wanted === before);
    if (keeps && isServed(before, ownRanges)) return { address: before, guards: [], operations: [] };
    const ofFamily = (await readRanges(signal)).filter((range) => range.family === family);
    // Keep the current address if it is in a Service CIDR, or if no Service CIDR of its IP family exists any more.
    // Otherwise the Service gets a new address, because one outside all ranges would not be served.
    if (keeps && (ofFamily.length === 0 || isServed(before, ofFamily))) {
      return { address: before, guards: [], operations: [] };
    }
    return take(service, { wanted: keeps ? '' : wanted, ranges: ofFamily, signal });
  }

  async function take(service: Service, { wanted, ranges, signal }: TakeOptions): Promise<Part> {
    const usable = ranges.filter(({ isEnding }) => !isEnding);
    if (usable.length === 0) throw internalError('failed to allocate IP: there is no ServiceCIDR');
    const chosen = wanted === '' ? await drawFrom(usable, signal) : choose(service, wanted, usable);
    const { guard, operation } = addresses.take(chosen.address, {
      value: encodeStored(buildIpAddress(service, { address: chosen.address, nowMs: clock.wallMs(), randomness })),
      taken: () =>
        wanted === ''
          ? 'retry'
          : rejection(service, wanted, `failed to allocate IP ${wanted}: provided IP is already allocated`),
    });
    return { address: chosen.address, guards: [chosen.range.guard, guard], operations: [operation] };
  }

  async function drawFrom(ranges: readonly ServiceRange[], signal: AbortSignal): Promise<Chosen> {
    for (const range of ranges) {
      const address = await addresses.draw(range, { signal });
      if (address !== undefined) return { address, range };
    }
    throw internalError('failed to allocate IP: range is full');
  }
}

/** One address, and the conditions and operations that reserve it. */
interface Part extends Omit<Plan, 'object'> {
  readonly address: string;
}

interface AddressInput {
  /** The requested address. Empty to allocate any free address. */
  readonly wanted: string;
  /** The Service's current address of this IP family, if it has one. */
  readonly before: string | undefined;
  readonly family: IpFamily;
  readonly signal: AbortSignal;
}

interface TakeOptions {
  /** The requested address. Empty to allocate any free address. */
  readonly wanted: string;
  readonly ranges: readonly ServiceRange[];
  readonly signal: AbortSignal;
}

interface Chosen {
  readonly address: string;
  readonly range: ServiceRange;
}

function choose(service: Service, address: string, ranges: readonly ServiceRange[]): Chosen {
  const range = ranges.find((one) => one.contains(address));
  if (range) return { address, range };
  const valid = ranges.map(({ cidr }) => cidr).join(', ');
  const detail = `failed to allocate IP ${address}: the provided IP is not in the valid range. The range of valid IPs is ${valid}`;
  throw rejection(service, address, detail);
}

/**
 * Returns the allocated cluster IPs of a Service, one for each of its IP families. The result is empty for a headless
 * Service.
 */
export function clusterIpsOf({ spec: { clusterIP = '', clusterIPs = [clusterIP] } }: Service): readonly string[] {
  return clusterIPs.filter((address) => address !== '' && address !== headless);
}

export function isServed(address: string, ranges: readonly AddressRange[]): boolean {
  return ranges.some((range) => range.contains(address));
}

interface IpAddressInput {
  readonly address: string;
  readonly nowMs: number;
  readonly randomness: Randomness;
}

export function buildIpAddress({ metadata }: Service, { address, nowMs, randomness }: IpAddressInput): IPAddress {
  const { namespace, name } = metadata;
  return {
    apiVersion: ipAddresses.apiVersion,
    kind: ipAddresses.kind,
    metadata: {
      name: address,
      uid: newUid(randomness),
      creationTimestamp: timestamp(nowMs),
      labels: { 'ipaddress.kubernetes.io/ip-family': ipFamilyOf(address), [managedByLabel]: managedByServer },
    },
    spec: { parentRef: { resource: 'services', namespace, name } },
  };
}

function rejection(service: Service, address: string, detail: string): Error {
  return invalidObject(services, service.metadata.name, [invalidField('spec.clusterIPs', [address], detail)]);
}

/**
 * Returns the Service with the given cluster IPs. If `addresses` is undefined, as for an ExternalName Service, the
 * cluster IP and IP family fields are removed.
 */
function withAddresses(service: Service, addresses: readonly string[] | undefined): Service {
  const { clusterIP: _, clusterIPs: __, ipFamilies, ipFamilyPolicy, ...spec } = service.spec;
  if (!addresses) return { ...service, spec };
  const [clusterIP = ''] = addresses;
  return { ...service, spec: { ...spec, clusterIP, clusterIPs: addresses, ipFamilies, ipFamilyPolicy } };
}
