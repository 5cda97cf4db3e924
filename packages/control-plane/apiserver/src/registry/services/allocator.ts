/** Allocates cluster IPs and node ports to Services. */
import { type Clock, type Logger, type Randomness, isLoopbackAddress } from '@flotilla/base';
import type { EtcdClient, Operation } from '@flotilla/store-client';
import { type KubeObject, type Service, invalidField, invalidObject, services } from '@flotilla/api';
import type { StoreWatch } from '../../cache/store-watch.ts';
import { type Behavior, type Plan, plainBehavior } from '../behavior.ts';
import type { Registry } from '../registry.ts';
import type { WriteContext } from '../request.ts';
import type { AddressRange } from './address-range.ts';
import { serviceAddresses } from './addresses.ts';
import { checkFamilies } from './families.ts';
import { ensureOwnRange, keepRanges } from './keep-ranges.ts';
import { portRange, serviceNodePorts } from './node-ports.ts';
import { moveServicesIntoRanges, nodePortsPrefix } from './repair.ts';
import { type Reservations, createReservations } from './reservations.ts';

export interface ServiceAllocatorOptions {
  readonly client: EtcdClient;
  readonly storeWatch: StoreWatch;
  /**
   * The Service CIDRs of this server, at most one per IP family. If empty, Services get addresses from ServiceCIDR
   * objects that others created.
   */
  readonly ownRanges: readonly AddressRange[];
  /** The range of node ports, for example `30000-32767`. */
  readonly nodePortRange: string;
  /**
   * Returns the Services whose ports may be served on the nodes' own addresses. Automatic node port allocation avoids
   * those ports while others are free.
   */
  readonly servicesOnNodes: () => readonly Service[];
  readonly clock: Clock;
  readonly randomness: Randomness;
  readonly logger: Logger;
}

export interface ServiceAllocator {
  readonly behavior: Behavior;
  /**
   * Creates this server's ServiceCIDR and reassigns cluster IPs that are outside all ranges. It must finish before the
   * server is ready.
   */
  prepare(registry: Registry, context: WriteContext): Promise<void>;
  /** Maintains the ServiceCIDRs and repairs allocations, until the context's signal is aborted. */
  keep(registry: Registry, context: WriteContext): Promise<void>;
}

/**
 * Creates the allocator for cluster IPs and node ports.
 * @throws OperatingError `INVALID_PORT_RANGE` if the node port range is invalid.
 */
export function serviceAllocator(options: ServiceAllocatorOptions): ServiceAllocator {
  const { client, ownRanges, nodePortRange, randomness } = options;
  const ports = createReservations({ client, prefix: nodePortsPrefix, randomness });
  const range = portRange(nodePortRange);
  const onLoopback = ownRanges.some(({ cidr }) => isLoopbackAddress(cidr.split('/')[0] ?? ''));
  const configured = ownRanges.map(({ family }) => family);
  let settle = (): void => undefined;
  const prepared = new Promise<void>((resolve) => (settle = resolve));
  if (ownRanges.length === 0) settle();
  return {
    behavior: {
      ...serviceBehavior(
        [
          serviceAddresses({ ...options, prepared }),
          {
            ...serviceNodePorts(range, ports),
            allocate: (...request) =>
              serviceNodePorts(range, avoidingPorts(ports, options.servicesOnNodes)).allocate(...request),
          },
        ],
        { onLoopback },
      ),
      checkFirst: (object, old) => checkFamilies(object as Service, { old: old as Service, configured }),
    },
    async prepare(registry, context) {
      if (ownRanges.length === 0) return;
      await ensureOwnRange({ ...options, registry, context }, ownRanges);
      settle();
      await moveServicesIntoRanges({ ...options, registry, context });
    },
    keep: (registry, context) => keepRanges({ ...options, registry, context }),
  };
}

/**
 * Wraps the port reservations for one write, so that automatic allocation prefers a port that none of the listed
 * Services uses.
 */
function avoidingPorts(ports: Reservations, listServices: () => readonly Service[]): Reservations {
  let avoided: ReadonlySet<string> | undefined;
  return {
    ...ports,
    async draw(candidates, options) {
      avoided ??= new Set(listServices().flatMap(({ spec }) => (spec.ports ?? []).map(({ port }) => String(port))));
      const has = (port: string): boolean => avoided?.has(port) === true || options.except?.has(port) === true;
      return (await ports.draw(candidates, { ...options, except: { has } })) ?? ports.draw(candidates, options);
    },
  };
}

/**
 * Rejects loopback addresses that a write adds to `externalIPs`, as Kubernetes does. Existing ones are tolerated, so
 * that a Service stored while the cluster used the process runtime can still be updated.
 * @throws ApiError Invalid if a new external IP is a loopback address.
 */
function rejectLoopbackExternalIps({ metadata, spec }: Service, old: Service | undefined): void {
  const known = new Set(old?.spec.externalIPs);
  const detail = 'may not be in the loopback range (127.0.0.0/8, ::1/128)';
  const errors = (spec.externalIPs ?? []).flatMap((address, index) =>
    !known.has(address) && isLoopbackAddress(address)
      ? [invalidField(`spec.externalIPs[${index}]`, address, detail)]
      : [],
  );
  if (errors.length > 0) throw invalidObject(services, metadata.name, errors);
}

/** Allocates and releases either the cluster IPs or the node ports of Services. */
export interface Allocator {
  allocate(service: Service, old: Service | undefined, signal: AbortSignal): Promise<Plan>;
  release(service: Service): readonly Operation[];
}

/**
 * Combines the allocators into the write behavior of Services. A cluster IP or node port is allocated in the
 * transaction that writes the Service, and released in the transaction that deletes the Service or changes its type.
 * @param onLoopback true if pods and Services use loopback addresses, as with the process runtime.
 */
function serviceBehavior(allocators: readonly Allocator[], { onLoopback }: { readonly onLoopback: boolean }): Behavior {
  return {
    ...plainBehavior,
    async plan(object, old, signal) {
      if (!onLoopback) rejectLoopbackExternalIps(object as Service, old as Service | undefined);
      let plan: Plan = { object, guards: [], operations: [] };
      for (const one of allocators) {
        const next = await one.allocate(plan.object as Service, old as Service | undefined, signal);
        plan = {
          object: next.object,
          guards: [...plan.guards, ...next.guards],
          operations: [...plan.operations, ...next.operations],
        };
      }
      return plan;
    },
    release: (object: KubeObject) => allocators.flatMap((one) => one.release(object as Service)),
  };
}
