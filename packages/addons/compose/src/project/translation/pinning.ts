/**
 * Finds the services that depend on the machine where the command runs, because they use its addresses or files. In a
 * multi-machine cluster, those services are pinned to that machine's node.
 */
import { statSync } from 'node:fs';
import type { Project } from '../loader/project.ts';
import type { Service } from '../loader/schema.ts';

export const isEveryAddress = (address: string): boolean => address === '0.0.0.0' || address === '::';

export const isGlobalService = ({ deploy }: Service): boolean => deploy?.mode?.startsWith('global') === true;

export const namedVolumesOf = ({ volumes = [] }: Service): readonly string[] =>
  volumes.flatMap(({ type, source }) => (type === 'volume' && source ? source : []));

/**
 * Returns the names of the services that must run on this machine: those that use its addresses or the project's files,
 * and those that share a named volume with such a service, since a volume is stored on one node. Global services and
 * services with placement constraints are never pinned.
 */
export function pinnedServices(project: Project): ReadonlySet<string> {
  const candidates = Object.entries({ ...project.services, ...project.disabledServices }).filter(
    ([, service]) => !isGlobalService(service) && !service.deploy?.placement?.constraints?.length,
  );
  const pinned = new Map(candidates.filter(([, service]) => needsMachine(service, project)));
  // Iterating over a Map also visits entries added during the loop, so pinning spreads transitively between services
  // that share volumes.
  for (const service of pinned.values()) {
    const volumes = namedVolumesOf(service);
    for (const [name, other] of candidates)
      if (namedVolumesOf(other).some((volume) => volumes.includes(volume))) pinned.set(name, other);
  }
  return new Set(pinned.keys());
}

/**
 * Returns true if the service publishes a port on a specific host address, or bind-mounts a path inside the project
 * directory. A read-only mount of a single file does not count, because the file can be copied to any node.
 */
function needsMachine({ ports = [], volumes = [] }: Service, { directory }: Project): boolean {
  const isCopied = (source: string): boolean => statSync(source, { throwIfNoEntry: false })?.isFile() === true;
  return (
    ports.some(({ host_ip: address }) => address && !isEveryAddress(address)) ||
    volumes.some(
      ({ type, source = '', read_only: isReadOnly }) =>
        type === 'bind' && `${source}/`.startsWith(`${directory}/`) && !(isReadOnly && isCopied(source)),
    )
  );
}
