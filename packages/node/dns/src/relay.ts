/**
 * A DNS server that only forwards queries. It lets programs in another network namespace resolve the same names as this
 * machine.
 */
import type { EndStep } from '@flotilla/base';
import { type Sockets, serveDnsQueries } from './server/listeners.ts';
import { failureFor, isQuery } from './server/responder.ts';
import { type ForwarderOptions, createForwarder } from './upstream/forwarder.ts';

/**
 * The maximum number of pending queries per client. It is higher than the forwarder's default, because a client can be
 * a cluster DNS server that forwards for several busy pods.
 */
const waitingPerClientMax = 500;

/**
 * Starts forwarding the queries that arrive on the sockets. Returns a function that stops the relay and closes the
 * sockets.
 */
export function startDnsRelay(sockets: Sockets, options: ForwarderOptions): EndStep {
  const forwarder = createForwarder({ ...options, waitingPerClientMax });
  return serveDnsQueries(sockets, {
    logger: options.logger,
    responder: {
      respond: (message, client) =>
        isQuery(message)
          ? forwarder.forward(message, client).then((answer) => answer ?? failureFor(message))
          : undefined,
    },
  });
}
