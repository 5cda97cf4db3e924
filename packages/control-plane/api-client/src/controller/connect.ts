/** Opens the API client of a controller that was not given one. */
import { leases } from '@flotilla/api';
import { type Logger, errorMessageOf } from '@flotilla/base';
import type { Metrics } from '@flotilla/base/metrics';
import { type ApiClient, type ObjectName } from '../client/client.ts';
import { createApiClient } from '../client/open-client.ts';
import { findCredentials } from '../credentials/find-credentials.ts';
import { clientMetrics } from '../monitoring/client-metrics.ts';
import { unlessNotFound } from '../transport/errors.ts';

interface ConnectOptions {
  readonly lease: ObjectName;
  readonly metrics: Metrics | undefined;
  readonly logger: Logger;
  readonly signal: AbortSignal;
}

/**
 * Connects, and reads the Lease to fail fast. The elector retries forever, so a replica with a wrong address, credential
 * or RBAC role would otherwise look like a healthy standby.
 */
export async function connectController({ lease, metrics, logger, signal }: ConnectOptions): Promise<ApiClient> {
  const credentials = await findCredentials();
  const onCall = metrics && clientMetrics(metrics, credentials.server);
  const open = async (transport: 'auto' | 'rest'): Promise<ApiClient> => {
    const client = createApiClient({ ...credentials, transport, fieldManager: lease.name, onCall });
    try {
      await unlessNotFound(client.resource(leases).get(lease, { signal }));
      return client;
    } catch (error) {
      client.close();
      throw error;
    }
  };
  if (!credentials.tls) return await open('rest');
  const [first] = await Promise.allSettled([open('auto')]);
  if (first.status === 'fulfilled') return first.value;

  // A gateway in front of the API server may not pass gRPC. But only gRPC has the election service, so it is given up
  // only if it fails both before and after a REST call that succeeds.
  const rest = await open('rest');
  try {
    const client = await open('auto');
    rest.close();
    return client;
  } catch (error) {
    logger.warn('gRPC does not reach the API server; using REST', { reason: errorMessageOf(error) });
    return rest;
  }
}
