import type { OptionTable } from '@flotilla/base';
import { ingressOptions, startIngress } from '@flotilla/ingress';
import { clientFlags, startWithClient } from '../api-client.ts';
import { type Daemon, parseLogLevel } from '../../manager/component.ts';
import { withSuspects } from './suspects.ts';

const table = { ...ingressOptions, ...clientFlags } as const satisfies OptionTable;

export const ingress: Daemon<typeof table> = {
  flags: table,
  start(flags, { logger, clock, shared }) {
    const log = logger(parseLogLevel(flags['log-level']));
    const { kubeconfig, address } = flags;
    const clientOptions = { kubeconfig, transport: flags['api-transport'], fieldManager: 'ingress-controller' };
    return startWithClient(clientOptions, (client) =>
      withSuspects({ isEnabled: flags['probe-nodes'], client, shared, clock, logger: log }, (suspects) =>
        startIngress({
          client,
          address,
          httpPort: flags['http-port'],
          httpsPort: flags['https-port'],
          publishService: flags['publish-service'],
          suspects,
          logger: log,
        }),
      ),
    );
  },
};
