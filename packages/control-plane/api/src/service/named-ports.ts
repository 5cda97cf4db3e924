/** Looks up ports by name and protocol. The dashboard uses this file too, so it imports nothing that needs Node. */
import type { ContainerPort, Pod, PodSpec } from '../object.ts';

interface NamedPort {
  readonly name?: string | undefined;
  readonly protocol?: string | undefined;
}

export const portKey = ({ name = '', protocol = 'TCP' }: NamedPort): string => `${name}/${protocol}`;

/** Indexes ports by name and protocol. If several ports have the same name and protocol, the first one wins. */
export function byPortKey<T extends NamedPort>(ports: readonly T[]): ReadonlyMap<string, T> {
  return new Map(ports.map((port) => [portKey(port), port] as const).reverse());
}

/** A pod is searched once for each port of a Service, and both may have thousands of ports. */
const indexes = new WeakMap<PodSpec, ReadonlyMap<string, ContainerPort>>();

function indexPorts({ containers, initContainers = [] }: PodSpec): ReadonlyMap<string, ContainerPort> {
  const sidecars = initContainers.filter(({ restartPolicy }) => restartPolicy === 'Always');
  return byPortKey([...containers, ...sidecars].flatMap(({ ports = [] }) => ports.filter(({ name }) => name)));
}

/** Resolves a named port of a container or sidecar, like Kubernetes' `FindPort`. */
export function namedPort(
  { spec }: Pod,
  wanted: { readonly name: string; readonly protocol: string },
): number | undefined {
  const index = indexes.get(spec) ?? indexPorts(spec);
  indexes.set(spec, index);
  return index.get(portKey(wanted))?.containerPort;
}
