/** Adapts the cluster-wide election service to a candidate whose Lease is outside `kube-system`. */
import { type Logger, OperatingError } from '@flotilla/base';
import type { ElectionService } from '../transport/election-service.ts';
import { apiUnimplemented, isForbidden } from '../transport/errors.ts';

/**
 * Names each election `NAMESPACE_NAME`, so that namespaces don't compete with each other.
 *
 * No Role can grant the service. A candidate that may not use it gets `API_UNIMPLEMENTED`, and so falls back to the
 * plain Lease. A candidate that has once led through the service never falls back.
 */
export function namespacedElections(elections: ElectionService, namespace: string, logger: Logger): ElectionService {
  let hasWon = false;
  const translate = (cause: unknown): never => {
    if (hasWon || !isForbidden(cause)) throw cause;
    logger.debug('not allowed to use the election service; using only the Lease', { reason: cause.message });
    throw new OperatingError(apiUnimplemented, cause.message, { cause });
  };
  return {
    ...elections,
    grant: (ttlSeconds, options) => elections.grant(ttlSeconds, options).catch(translate),
    async campaign(candidate, options) {
      const result = await elections
        .campaign({ ...candidate, name: `${namespace}_${candidate.name}` }, options)
        .catch(translate);
      hasWon = true;
      return result;
    },
    readLeader: (name, options) => elections.readLeader(`${namespace}_${name}`, options),
  };
}
