/** Adds an HTTP server for health and metrics to a running component. */
import type { Logger } from '@flotilla/base';
import type { HealthServer } from '@flotilla/base/metrics';
import type { Started } from './component.ts';

/** @param serve starts the HTTP server; the component is closed if that fails. */
export async function withHealth(
  running: Started,
  serve: () => Promise<HealthServer>,
  logger: Logger,
): Promise<Started> {
  try {
    const health = await serve();
    logger.info('health and metrics are served', { port: health.port });
    return {
      ...running,
      stopped: running.stopped,
      async close() {
        await health.close();
        await running.close();
      },
    };
  } catch (error) {
    await running.close();
    throw error;
  }
}
