/**
 * This component watches the endpoints of the Service `default/kubernetes`, and saves them to disk for the machine's
 * API load balancer.
 */
import { endpointSlices, nodes, serverLabel } from '@flotilla/api';
import { createInformer } from '@flotilla/api-client';
import { createTaskGroup, errorMessageOf } from '@flotilla/base';
import { type Component, rememberApiServers } from '@flotilla/cluster';
import { startWithClient } from '@flotilla/api-client/daemon';
import { externalApiServers } from '../trust/external-servers.ts';

export interface ServerListOptions {
  readonly kubeconfig: string;
  readonly serversFile: string;
  /** If true, the servers' external addresses are saved too, because their own may be out of reach. Default: false. */
  readonly isBehindNat?: boolean;
}

export const serverList: Component<ServerListOptions> = {
  start({ kubeconfig, serversFile, isBehindNat = false }, context) {
    const [logger, clock] = [context.logger(), context.clock];
    return startWithClient({ kubeconfig, transport: 'grpc', fieldManager: 'flotilla' }, (client) => {
      const group = createTaskGroup();
      const selection = { namespace: 'default', fieldSelector: 'metadata.name=kubernetes' };
      const informer = createInformer(client, endpointSlices, { ...selection, clock, logger });
      const serverNodes = createInformer(client, nodes, { labelSelector: serverLabel, clock, logger });
      const save = (): void => {
        const servers = informer
          .list()
          .flatMap(({ endpoints, ports }) => endpoints.map(({ addresses }) => `${addresses[0]}:${ports?.[0]?.port}`));
        try {
          rememberApiServers(serversFile, [...externalApiServers(serverNodes.list()), ...servers]);
        } catch (error) {
          logger.warn('failed to save the list of API servers', { reason: errorMessageOf(error) });
        }
      };
      for (const one of isBehindNat ? [informer, serverNodes] : [informer]) {
        one.onChange({ added: save, updated: save, deleted: save });
        one.start(group);
      }
      return Promise.resolve(group);
    });
  },
};
