/** Plans what only a host has: the API load balancer on its loopback, and the care of its credential and its member. */
import { join } from 'node:path';
import type { LoopbackBalancerOptions } from '../components/host/loopback-balancer.ts';
import type { NodeCredentialOptions } from '../components/host/node-credential.ts';
import type { ServerListOptions } from '../components/host/server-list.ts';
import { type PlanInput, type Planned, apiClient, apiUrl, certificate, nodeCredential } from './planning.ts';

export function planLoopbackBalancer(input: PlanInput): readonly Planned<LoopbackBalancerOptions>[] {
  const { host, server, address } = input.machine;
  if (!host) return [];
  const options = {
    port: host.apiPort,
    serversFile: input.state.apiServers,
    own: server?.apiServer && `${address}:${server.apiServer.port}`,
    authorityFile: certificate(input, 'ca').certificate,
  };
  return [{ waitsFor: ['certificates'], options }];
}

export function planNodeCredential(input: PlanInput): readonly Planned<NodeCredentialOptions>[] {
  const { machine, state } = input;
  if (!machine.host) return [];
  const options = {
    nodeName: machine.name,
    kubeconfig: state.kubeconfigOf(nodeCredential),
    directory: join(state.node(machine.name), 'pki'),
    server: apiUrl(input, { onNode: true }),
    authorityFile: certificate(input, 'ca').certificate,
  };
  return [{ options }];
}

export function planServerList({ machine, state }: PlanInput): readonly Planned<ServerListOptions>[] {
  const options = { kubeconfig: state.kubeconfigOf(nodeCredential), serversFile: state.apiServers };
  return machine.host ? [{ ...apiClient, options }] : [];
}
