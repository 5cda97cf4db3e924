/** All that an API server does for the addresses and node ports of services. */
import type { Clock, Logger, Randomness } from '@flotilla/base';
import type { EtcdClient, Operation } from '@flotilla/etcd-client';
import type { KubeObject, Service } from '@flotilla/api';
import type { StoreWatch } from '../../cache/store-watch.ts';
import { type Behaviour, type Plan, plainBehaviour } from '../behaviour.ts';
import type { Registry } from '../registry.ts';
import type { WriteContext } from '../request.ts';
import type { AddressRange } from './address-range.ts';
import { serviceAddresses } from './addresses.ts';
import { ensureOwnRange, keepRanges } from './keep-ranges.ts';
import { portRange, serviceNodePorts } from './node-ports.ts';
import { moveServicesIntoRanges, nodePortsPrefix } from './repair.ts';
import { reservations } from './reservations.ts';

export interface ServiceAllotmentOptions {
  readonly client: EtcdClient;
  readonly storeWatch: StoreWatch;
  /** One of each family. None when the server has none: then services get addresses of the ServiceCIDRs that others made. */
  readonly ownRanges: readonly AddressRange[];
  /** E.g. `30000-32767`. */
  readonly nodePortRange: string;
  readonly clock: Clock;
  readonly randomness: Randomness;
  readonly logger: Logger;
}

export interface ServiceAllotment {
  readonly behaviour: Behaviour;
  /** To be done before the server serves. */
  prepare(registry: Registry, context: WriteContext): Promise<void>;
  /** Runs until the context's signal is aborted. */
  keep(registry: Registry, context: WriteContext): Promise<void>;
}

/** @throws OperatingError `INVALID_PORT_RANGE` */
export function serviceAllotment(options: ServiceAllotmentOptions): ServiceAllotment {
  const { client, ownRanges, nodePortRange, randomness } = options;
  const ports = reservations({ client, prefix: nodePortsPrefix, randomness });
  let settle = (): void => undefined;
  const prepared = new Promise<void>((resolve) => (settle = resolve));
  if (ownRanges.length === 0) settle();
  return {
    behaviour: serviceBehaviour([
      serviceAddresses({ ...options, prepared }),
      serviceNodePorts(portRange(nodePortRange), ports),
    ]),
    async prepare(registry, context) {
      if (ownRanges.length === 0) return;
      await ensureOwnRange({ ...options, registry, context }, ownRanges);
      settle();
      await moveServicesIntoRanges({ ...options, registry, context });
    },
    keep: (registry, context) => keepRanges({ ...options, registry, context }),
  };
}

/** Allocates one kind of thing to services. */
export interface Allotment {
  allot(service: Service, old: Service | undefined, signal: AbortSignal): Promise<Plan>;
  release(service: Service): readonly Operation[];
}

/**
 * Allocates addresses in the cluster and ports of the nodes to services. The write that needs an address or a port also takes it, and the
 * write that ends the need (deletion, or a change of the type) gives it back.
 */
function serviceBehaviour(allotments: readonly Allotment[]): Behaviour {
  return {
    ...plainBehaviour,
    async plan(object, old, signal) {
      let plan: Plan = { object, guards: [], operations: [] };
      for (const one of allotments) {
        const next = await one.allot(plan.object as Service, old as Service | undefined, signal);
        plan = {
          object: next.object,
          guards: [...plan.guards, ...next.guards],
          operations: [...plan.operations, ...next.operations],
        };
      }
      return plan;
    },
    release: (object: KubeObject) => allotments.flatMap((one) => one.release(object as Service)),
  };
}
