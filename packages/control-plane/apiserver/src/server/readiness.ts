/** The checks that decide whether this server is ready: for `/readyz`, and for its place in the endpoints of `default/kubernetes`. */
import type { HealthCheck } from '../discovery/health.ts';
import type { Core } from './core.ts';
import type { ApiServerOptions } from './options.ts';

/** A member that restarts is back sooner. Its server works through the other members meanwhile, and should keep its clients. */
const memberGraceMs = 10_000;

/** Returns the checks by name. A server whose own member fails, as on a full disk, still answers through the others, but is not ready. */
export function readinessChecks(
  { client, checkStore }: Core,
  { etcdPrefersFirst }: ApiServerOptions,
): Readonly<Record<string, HealthCheck>> {
  const checkOwnMember = (): void => {
    const outage = client.firstEndpointOutage();
    if (!outage || outage.durationMs < memberGraceMs) return;
    throw new Error(
      `this server's member has not served for ${Math.round(outage.durationMs / 1_000)} s: ${outage.reason}`,
    );
  };
  return { etcd: checkStore, ...(etcdPrefersFirst === true && { 'etcd-member': checkOwnMember }) };
}
