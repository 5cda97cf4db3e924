/**
 * Defines the API server's readiness checks. They determine the result of `/readyz`, and whether this server is an
 * endpoint of the Service `default/kubernetes`.
 */
import type { HealthCheck } from '../discovery/health.ts';
import type { Core } from './core.ts';
import type { ApiServerOptions } from './options.ts';

/**
 * How long this API server's own store member may be down before the server reports not ready. A restart of the member
 * takes less time, and the server should keep its clients meanwhile by using the other members.
 */
const memberGraceMs = 10_000;

/**
 * Returns the readiness checks by name. If the server's own store member fails, for example on a full disk, the server
 * still serves requests through the other members but reports not ready.
 */
export function readinessChecks(
  { client, checkStore }: Core,
  { etcdPrefersFirst }: ApiServerOptions,
): Readonly<Record<string, HealthCheck>> {
  const checkOwnMember = (): void => {
    const outage = client.firstEndpointOutage();
    if (!outage || outage.durationMs < memberGraceMs) return;
    throw new Error(
      `this server's store member has been unavailable for ${Math.round(outage.durationMs / 1_000)} s: ${outage.reason}`,
    );
  };
  return { etcd: checkStore, ...(etcdPrefersFirst === true && { 'etcd-member': checkOwnMember }) };
}
