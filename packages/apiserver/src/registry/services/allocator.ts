/** All that an API server does for the addresses and node ports of services. */
import type { Clock, Logger, Randomness } from '@flotilla/base';
import type { EtcdClient } from '@flotilla/etcd-client';
import type { StoreWatch } from '../../cache/store-watch.ts';
import type { Behaviour } from '../behaviour.ts';
import type { Registry } from '../registry.ts';
import type { WriteContext } from '../request.ts';
import type { AddressRange } from './address-range.ts';
import { serviceAddresses } from './addresses.ts';
import { serviceBehaviour } from './behaviour.ts';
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
