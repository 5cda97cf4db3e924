/**
 * Makes the services of a cluster reachable from this machine: load balancers at addresses of their own, node ports at
 * 127.0.0.1, and an ingress controller at the last address of the load balancers.
 */
import { hostname } from 'node:os';
import { type IngressClass, ingressClasses } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { type EndStep, type Logger, type NetworkAccess, endAll, ownNetwork } from '@flotilla/base';

export interface MachineDoorsOptions {
  readonly client: ApiClient;
  /** The network of the pods, where it is not this machine's: then nobody else serves load balancers and node ports here. */
  readonly podNetwork: NetworkAccess | undefined;
  readonly ingressAddress: string;
  readonly logger: Logger;
}

const ingressClass = 'flotilla';

export async function openMachineDoors(options: MachineDoorsOptions): Promise<EndStep> {
  const { client, podNetwork, ingressAddress: address, logger } = options;
  const endings: EndStep[] = [];
  if (podNetwork) {
    const { startProxy } = await import('@flotilla/proxy');
    const proxy = await startProxy({ nodeName: hostname(), client, clusterNetwork: podNetwork, logger });
    endings.push(() => proxy.close());
  }
  const { controllerName, startIngress } = await import('@flotilla/ingress');
  await client
    .resource(ingressClasses)
    .patch(
      { name: ingressClass },
      { type: 'application/apply-patch+yaml', force: true, body: classOf(controllerName) },
    );
  const network = podNetwork ?? ownNetwork;
  const ingress = await startIngress({ client, address, httpPort: 80, httpsPort: 443, network, logger });
  endings.push(() => ingress.close());
  return () => endAll(endings);
}

/** An Ingress that names no class gets this one. */
function classOf(controller: string): IngressClass {
  return {
    apiVersion: ingressClasses.apiVersion,
    kind: ingressClasses.kind,
    metadata: { name: ingressClass, annotations: { 'ingressclass.kubernetes.io/is-default-class': 'true' } },
    spec: { controller },
  };
}
