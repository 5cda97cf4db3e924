/** The dataplane in the kernel: connections go to their endpoints without passing any process, and the rules outlive this one. */
import { type IpFamily, type Logger, ipFamilyOf, errorMessageOf } from '@flotilla/base';
import type { TableKeeper } from '@flotilla/linux';
import type { Dataplane, RouteNotices } from '../table/dataplane.ts';
import type { Route, RouteTable } from '../table/route.ts';
import { createDeadEndpointTable } from './dead-endpoints.ts';
import { createNftTable, nftProblem } from './nft-table.ts';
import { serviceRuleset, serviceTableOptions } from './service-ruleset.ts';
import { forgetStaleFlows } from './udp-flows.ts';

/** @returns why nftables cannot be used in this process's network */
export function nftablesProblem(): Promise<string | undefined> {
  return nftProblem(serviceTableOptions('IPv4'));
}

/** The families whose services the kernel can serve: some have no IPv6. */
export async function usableFamilies(): Promise<readonly IpFamily[]> {
  return (await nftProblem(serviceTableOptions('IPv6'))) === undefined ? ['IPv4', 'IPv6'] : ['IPv4'];
}

export interface NftablesOptions {
  readonly families: readonly IpFamily[];
  /** Ranges of pods. */
  readonly clusterRanges: readonly string[];
  readonly keeper: TableKeeper;
  readonly notices: RouteNotices;
  readonly logger: Logger;
}

export function nftablesDataplane({ families, clusterRanges, keeper, notices, logger }: NftablesOptions): Dataplane {
  // A UDP client that began while the rules were missing would never reach an endpoint.
  const afterRepair = (): Promise<unknown> => forgetStaleFlows({ before: new Map(), after: served });
  const tables = families.map((family) => ({
    family,
    table: createNftTable(serviceTableOptions(family), { keeper, afterRepair }),
  }));
  const guarding = Promise.all(families.map((family) => createDeadEndpointTable(family, keeper).apply([]))).catch(
    (error: unknown) =>
      logger.warn('connections to a dead endpoint will not be retried', { reason: errorMessageOf(error) }),
  );
  const onAffinityDropped = (route: Route, why: string): void =>
    notices.denied(route, { reason: 'AffinityNotServed', message: `served without session affinity: ${why}` });
  let served: RouteTable = new Map();
  return {
    async apply(routes) {
      const rulesets = tables.map(({ family, table }) =>
        table.apply(serviceRuleset(routes, { family, clusterRanges, onAffinityDropped })),
      );
      await Promise.all([...rulesets, guarding]);
      for (const [key, route] of routes) {
        if (served.has(key) || families.includes(ipFamilyOf(route.host))) continue;
        notices.denied(route, {
          reason: 'FamilyNotServed',
          message: "this node's kernel does not support IPv6 in nftables",
        });
      }
      const before = served;
      served = routes;
      for (const route of await forgetStaleFlows({ before, after: routes })) {
        notices.denied(route, {
          reason: 'FlowsNotMoved',
          message:
            "stale UDP conntrack entries can't be cleared, so clients may stick to a removed endpoint: install the conntrack package",
        });
      }
    },
    routes: () => [...served].map(([route, { host }]) => ({ route, listening: families.includes(ipFamilyOf(host)) })),
    // The rules stay: connections go on without a proxy.
    close: () => Promise.resolve(),
  };
}
