/** Starts and stops the API server. Its parts are started in order and stopped in reverse order. */
import { pods } from '@flotilla/api';
import { joinHostPort } from '@flotilla/api/urls';
import type { Running } from '@flotilla/base';
import type { Metrics } from '@flotilla/base/metrics';
import { checkAuditLog } from '../audit/log-file.ts';
import { bootstrapSystemObjects, startControllers } from './controllers.ts';
import { startCore } from './core.ts';
import type { ApiServerOptions } from './options.ts';
import { type Serving, startServing } from './serving.ts';

export interface RunningApiServer extends Running, Pick<Serving, 'accept' | 'member'> {
  /** The `host:port` on which the server serves REST and gRPC, both over TLS. */
  readonly address: string;
  readonly metrics: Metrics;
}

/**
 * Starts an API server. Resolves when it is ready: the store has responded, and the system namespaces and default roles
 * exist.
 * @throws OperatingError if the server cannot listen or an option is invalid, or the signal's reason if the start is
 *   aborted.
 */
export async function startApiServer(options: ApiServerOptions): Promise<RunningApiServer> {
  if (options.audit) await checkAuditLog(options.audit.log);
  let serving: Serving | undefined;
  const { advertised } = options;
  const publicAddress = advertised && joinHostPort({ host: advertised.address, port: advertised.port });
  const core = startCore(options, () => publicAddress ?? serving?.address ?? '');
  const stop = async (): Promise<void> => {
    await serving?.close();
    await core.close();
  };
  try {
    serving = await startServing(core, options);
    await bootstrapSystemObjects(core, options.signal);
    // A worker would otherwise hold up requests that the other processes can answer at once.
    if (options.processes?.primary) await core.caches.of(pods.resource).ready();
  } catch (error) {
    await stop();
    throw error;
  }
  startControllers(core, options);

  const { address, accept, member } = serving;
  core.logger.info('serving', { address });
  let stopping: Promise<void> | undefined;
  return {
    address,
    accept,
    member,
    metrics: core.metrics,
    stopped: core.tasks.stopped,
    close: () => (stopping ??= stop()),
  };
}
