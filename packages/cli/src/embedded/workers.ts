/** Starts the clients of an embedded cluster's API server: controllers, and simulated nodes with a scheduler. */
import { type EndStep, endAfter, endAll } from '@flotilla/base';
import { startControllers } from '@flotilla/controllers';
import { startScheduler } from '@flotilla/scheduler';
import { startSimulatedNodes } from '@flotilla/simulated-nodes';
import { type Caller, type CallersServer, clientOf } from './callers.ts';

export interface WorkersOptions extends CallersServer {
  /** The controllers' names, as `--controllers` takes them. */
  readonly controllers: readonly string[];
  /** How many nodes to simulate. 0: there is no scheduler either. */
  readonly nodes: number;
}

export interface Workers {
  /** Resolves when all nodes are registered. */
  readonly ready: Promise<void>;
  close(): Promise<void>;
}

/** @throws OperatingError `INVALID_OPTIONS` for an unknown controller */
export async function startWorkers({ controllers, nodes, ...server }: WorkersOptions): Promise<Workers> {
  /** The last step added runs first. */
  const endings: EndStep[] = [];
  const close = (): Promise<void> => endAll(endings.splice(0));
  const connect = (caller: Caller): ReturnType<typeof clientOf> => {
    const client = clientOf(caller, server);
    endings.unshift(() => client.close());
    return client;
  };
  try {
    const { authority: rootCa } = server;
    const manager = await startControllers({
      client: connect('controllers'),
      identity: 'controllers',
      controllers,
      rootCa,
    });
    endings.unshift(() => manager.close());
    if (nodes === 0) return { ready: Promise.resolve(), close };
    const simulated = startSimulatedNodes({ client: connect('nodes'), count: nodes });
    endings.unshift(() => simulated.close());
    const scheduler = await startScheduler({ client: connect('scheduler'), identity: 'scheduler' });
    endings.unshift(() => scheduler.close());
    return { ready: simulated.ready, close };
  } catch (error) {
    return await endAfter(error, [close]);
  }
}
