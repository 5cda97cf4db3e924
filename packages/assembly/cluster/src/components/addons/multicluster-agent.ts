/**
 * Starts the `multicluster-agent` add-on, which runs in a child cluster. The agent deploys objects of any kind, so it
 * uses the administrator's credential.
 */
import { loadKubeconfig } from '@flotilla/api-client';
import { startAgent } from '@flotilla/multicluster';
import { createReplication, startWithClient } from '@flotilla/api-client/daemon';
import type { CapacityOptions } from './capacity.ts';
import type { Component } from '../../manager/component.ts';

export const multiclusterAgent: Component<Pick<CapacityOptions, 'kubeconfig' | 'identity' | 'replicas'>> = {
  async start({ kubeconfig, identity, replicas }, { clock, logger, onProblem }) {
    const replication = createReplication(replicas);
    const access = await loadKubeconfig(kubeconfig);
    return await startWithClient({ kubeconfig, transport: 'rest', fieldManager: 'clusternet-agent' }, (client) =>
      Promise.resolve(startAgent({ client, access, identity, replication, clock, logger: logger(), onProblem })),
    );
  },
};
