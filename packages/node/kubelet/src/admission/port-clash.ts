/**
 * Detects port conflicts between a container and Services. When pods share the machine's ports, the Service proxy
 * listens on a Service's port at one address, so no program can bind that port on all addresses (0.0.0.0). The kubelet
 * warns the pod's owner about such a conflict before the program starts.
 *
 * Node.js programs are exempt, because the runtime makes them bind to the pod IP.
 */
import { basename } from 'node:path';
import {
  isUnproxiedApiService,
  matchesLabels,
  requirementsOfMap,
  type Container,
  type Pod,
  type Service,
} from '@flotilla/api';

export interface PortClashInput {
  readonly pod: Pod;
  readonly container: Container;
  /** The Services of all namespaces. */
  readonly services: readonly Service[];
}

export function portClashes({ pod, container, services }: PortClashInput): string[] {
  if (pod.spec.hostNetwork === true || basename(container.command?.[0] ?? '') === 'node') return [];
  const wanted = wantedPorts({ pod, container, services });
  const clashes = new Map<number, string>();
  for (const { metadata, spec } of services.filter((one) => !isUnproxiedApiService(one))) {
    for (const { port, nodePort = 0 } of spec.ports ?? []) {
      const holder = `the service ${metadata.namespace}/${metadata.name} holds`;
      if (isLoopback(spec.clusterIP) && wanted.has(port)) clashes.set(port, `${holder} ${spec.clusterIP}:${port}`);
      if (wanted.has(nodePort)) clashes.set(nodePort, `${holder} the node port ${nodePort}`);
    }
  }
  return [...clashes].map(
    ([port, holder]) =>
      `container ${container.name} can't listen on port ${port} of all addresses, because ${holder} on this machine; ` +
      'let it listen on the address in $POD_IP, or give the service another port',
  );
}

/** Returns the ports that the container declares, and the target ports of the pod's Services. */
function wantedPorts({ pod, container, services }: PortClashInput): ReadonlySet<number> {
  const declared = (one: Container): number[] => (one.ports ?? []).map(({ containerPort }) => containerPort);
  const known = new Set(pod.spec.containers.flatMap(declared));
  const targets = services
    .filter((service) => selects(service, pod))
    .flatMap(({ spec }) => (spec.ports ?? []).map(({ port, targetPort = port }) => Number(targetPort)));
  return new Set([...declared(container), ...targets.filter((port) => !known.has(port))]);
}

function selects({ metadata, spec }: Service, pod: Pod): boolean {
  if (metadata.namespace !== pod.metadata.namespace || spec.selector === undefined) return false;
  return matchesLabels(requirementsOfMap(spec.selector), pod.metadata.labels);
}

/**
 * Returns true if a cluster IP is in 127.0.0.0/8. Without root, the Service proxy listens only on cluster IPs in that
 * range.
 */
function isLoopback(clusterIP: string | undefined): boolean {
  return clusterIP?.startsWith('127.') === true;
}
