/** The checks that decide whether this server is ready: for `/readyz`, and for its place in the endpoints of `default/kubernetes`. */
import type { EtcdClient } from '@flotilla/etcd-client';
import type { HealthCheck } from '../discovery/health.ts';
import type { ApiServerOptions } from './options.ts';

/** A member that restarts is back sooner. Its server works through the other members meanwhile, and should keep its clients. */
const memberGraceMs = 10_000;

export function storeCheck(client: EtcdClient): HealthCheck {
  return async (signal) => {
    await client.kv.range({ key: '/registry/health', countOnly: true }, { signal });
  };
}

/** Returns the checks by name. A server whose own member fails, as on a full disk, still answers through the others, but is not ready. */
export function readinessChecks(
  client: EtcdClient,
  { etcdPrefersFirst }: ApiServerOptions,
): Readonly<Record<string, HealthCheck>> {
  const checkOwnMember = (): void => {
    const outage = client.firstEndpointOutage();
    if (!outage || outage.durationMs < memberGraceMs) return;
    throw new Error(
      `this server's member has not served for ${Math.round(outage.durationMs / 1_000)} s: ${outage.reason}`,
    );
  };
  return { etcd: storeCheck(client), ...(etcdPrefersFirst === true && { 'etcd-member': checkOwnMember }) };
}
