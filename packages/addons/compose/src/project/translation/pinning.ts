/** On a cluster of several machines, some services mean the one on which the command runs. They are placed there. */
import { statSync } from 'node:fs';
import type { Project } from '../loader/project.ts';
import type { Service } from '../loader/schema.ts';

export const isEveryAddress = (address: string): boolean => address === '0.0.0.0' || address === '::';

export const isGlobalService = ({ deploy }: Service): boolean => deploy?.mode?.startsWith('global') === true;

export const namedVolumesOf = ({ volumes = [] }: Service): readonly string[] =>
  volumes.flatMap(({ type, source }) => (type === 'volume' && source ? source : []));

/**
 * The services that use this machine's addresses or the project's files, and those that share a volume with them, which lies on one node.
 * A service that says where it runs is left alone.
 */
export function pinnedServices(project: Project): ReadonlySet<string> {
  const candidates = Object.entries({ ...project.services, ...project.disabledServices }).filter(
    ([, service]) => !isGlobalService(service) && !service.deploy?.placement?.constraints?.length,
  );
  const pinned = new Map(candidates.filter(([, service]) => needsMachine(service, project)));
  // The iteration also visits the entries that it adds.
  for (const service of pinned.values()) {
    const volumes = namedVolumesOf(service);
    for (const [name, other] of candidates)
      if (namedVolumesOf(other).some((volume) => volumes.includes(volume))) pinned.set(name, other);
  }
  return new Set(pinned.keys());
}

/** A file that is only read can be copied to any node. */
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
