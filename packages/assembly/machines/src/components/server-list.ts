/**
 * This component watches the endpoints of the Service `default/kubernetes`, and saves them to disk for the machine's
 * API load balancer.
 */
import { endpointSlices } from '@flotilla/api';
import { createInformer } from '@flotilla/api-client';
import { createTaskGroup, errorMessageOf } from '@flotilla/base';
import { type Component, rememberApiServers } from '@flotilla/cluster';
import { startWithClient } from '@flotilla/api-client/daemon';

export interface ServerListOptions {
  readonly kubeconfig: string;
  readonly serversFile: string;
}

export const serverList: Component<ServerListOptions> = {
  start({ kubeconfig, serversFile }, context) {
    const [logger, clock] = [context.logger(), context.clock];
    return startWithClient({ kubeconfig, transport: 'grpc', fieldManager: 'flotilla' }, (client) => {
      const group = createTaskGroup();
      const selection = { namespace: 'default', fieldSelector: 'metadata.name=kubernetes' };
      const informer = createInformer(client, endpointSlices, { ...selection, clock, logger });
      const save = (): void => {
        const servers = informer
          .list()
          .flatMap(({ endpoints, ports }) => endpoints.map(({ addresses }) => `${addresses[0]}:${ports?.[0]?.port}`));
        try {
          rememberApiServers(serversFile, servers);
        } catch (error) {
          logger.warn('failed to save the list of API servers', { reason: errorMessageOf(error) });
        }
      };
      informer.onChange({ added: save, updated: save, deleted: save });
      informer.start(group);
      return Promise.resolve(group);
    });
  },
};
