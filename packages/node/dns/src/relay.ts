/** A DNS server without a zone: it lets another network namespace resolve what this machine resolves. */
import type { EndStep } from '@flotilla/base';
import { type Sockets, serveDnsQueries } from './server/listeners.ts';
import { failureFor, isQuery } from './server/responder.ts';
import { type ForwarderOptions, createForwarder } from './upstream/forwarder.ts';

/** The cluster's DNS servers are among its clients, and each may have several pods at their limit. */
const waitingPerClientMax = 500;

/** Takes over the sockets. */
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
