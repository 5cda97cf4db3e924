/**
 * Implements the nftables dataplane. The kernel forwards connections to their endpoints without involving any process,
 * and the rules stay in effect after the proxy exits.
 */
import { type IpFamily, type Logger, ipFamilyOf, errorMessageOf } from '@flotilla/base';
import type { TableKeeper } from '@flotilla/linux';
import type { Dataplane, RouteNotices } from '../table/dataplane.ts';
import type { Route, RouteTable } from '../table/route.ts';
import { createDeadEndpointTable } from './dead-endpoints.ts';
import { createNftTable, nftProblem } from './nft-table.ts';
import type { Part } from './ruleset.ts';
import { serviceRuleset, serviceTableOptions } from './service-ruleset.ts';
import { standbyRuleset, standbyTableOptions } from './standby-endpoints.ts';
import { forgetStaleFlows } from './udp-flows.ts';

/**
 * Checks whether nftables can be used in this process's network namespace.
 * @returns the reason why it cannot be used, or undefined if it can
 */
export function nftablesProblem(): Promise<string | undefined> {
  return nftProblem(serviceTableOptions('IPv4'));
}

/**
 * Returns the IP families for which the kernel accepts the Service table. Some kernels lack IPv6 support in nftables.
 */
export async function usableFamilies(): Promise<readonly IpFamily[]> {
  return (await nftProblem(serviceTableOptions('IPv6'))) === undefined ? ['IPv4', 'IPv6'] : ['IPv4'];
}

export interface NftablesOptions {
  readonly families: readonly IpFamily[];
  /** The cluster's pod CIDRs. */
  readonly clusterRanges: readonly string[];
  readonly keeper: TableKeeper;
  readonly notices: RouteNotices;
  readonly logger: Logger;
}

export function nftablesDataplane({ families, clusterRanges, keeper, notices, logger }: NftablesOptions): Dataplane {
  // After the table has been repaired, stale conntrack entries are deleted. Otherwise a UDP client that started sending
  // while the rules were missing would never reach an endpoint.
  const afterRepair = (): Promise<unknown> => forgetStaleFlows({ before: new Map(), after: served });
  const tables = families.map((family) => ({
    family,
    table: createNftTable(serviceTableOptions(family), { keeper, afterRepair }),
  }));
  const guarding = Promise.all(families.map((family) => createDeadEndpointTable(family, keeper).apply([]))).catch(
    (error: unknown) =>
      logger.warn('connections to a dead endpoint will not be retried', { reason: errorMessageOf(error) }),
  );
  const standbys = families.map((family) => keepStandbyTable(family, { keeper, logger }));
  const onAffinityDropped = (route: Route, why: string): void =>
    notices.denied(route, { reason: 'AffinityNotServed', message: `served without session affinity: ${why}` });
  let served: RouteTable = new Map();
  return {
    async apply(routes) {
      const rulesets = tables.map(({ family, table }) =>
        table.apply(serviceRuleset(routes, { family, clusterRanges, onAffinityDropped })),
      );
      await Promise.all([...rulesets, guarding, ...standbys.map((apply) => apply(routes))]);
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
            "stale UDP conntrack entries can't be cleared, so clients may stick to a removed endpoint: load the kernel module nf_conntrack_netlink",
        });
      }
    },
    routes: () => [...served].map(([route, { host }]) => ({ route, listening: families.includes(ipFamilyOf(host)) })),
    // Closing leaves the nftables rules in place, so that Services keep working while no proxy runs.
    close: () => Promise.resolve(),
  };
}

/**
 * Returns a function that writes the standby endpoints of a route table. The nftables table exists only once a route
 * has had such endpoints. A failure is logged once, and Services work without the table.
 */
function keepStandbyTable(
  family: IpFamily,
  { keeper, logger }: Pick<NftablesOptions, 'keeper' | 'logger'>,
): (routes: RouteTable) => Promise<void> {
  const table = createNftTable(standbyTableOptions(family), { keeper, isOptional: true });
  let written: readonly Part[] | undefined;
  let hasWarned = false;
  return async (routes) => {
    const [before, parts] = [written, standbyRuleset(routes, family)];
    if (before?.length === parts.length && parts.every((part, i) => part === before[i])) return;
    written = parts;
    try {
      await (before === undefined && parts.length === 0 ? table.removeLeftOver() : table.apply(parts));
    } catch (error) {
      const reason = errorMessageOf(error);
      if (!hasWarned) logger.warn('connections will not go to other servers if Flotilla is killed', { reason });
      hasWarned = true;
    }
  };
}
