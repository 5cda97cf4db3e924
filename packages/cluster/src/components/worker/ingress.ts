import type { OptionTable } from '@flotilla/base';
import { ingressOptions, startIngress } from '@flotilla/ingress';
import { clientFlags, startWithClient } from '../api-client.ts';
import { type Daemon, logLevelOf } from '../component.ts';

const table = { ...ingressOptions, ...clientFlags } as const satisfies OptionTable;

export const ingress: Daemon<typeof table> = {
  flags: table,
  start(flags, { logger }) {
    const { kubeconfig, address } = flags;
    const clientOptions = { kubeconfig, transport: flags['api-transport'], fieldManager: 'ingress-controller' };
    return startWithClient(clientOptions, (client) =>
      startIngress({
        client,
        address,
        httpPort: flags['http-port'],
        httpsPort: flags['https-port'],
        logger: logger(logLevelOf(flags['log-level'])),
      }),
    );
  },
};
