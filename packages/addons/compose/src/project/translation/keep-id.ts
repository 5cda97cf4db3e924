/**
 * A service that runs as the user beside a bind mount keeps the user's ids, and the node prepares its named volumes for that. The services that
 * share those volumes must then keep the ids too, whichever starts first, so they all get the annotation that asks for it.
 */
import { dockerAnnotations } from '@flotilla/api';
import { type Project, withServices } from '../loader/project.ts';
import type { Mount, Service } from '../loader/schema.ts';

/** A user's name, and the image's own user, are known only to the node. */
function runsAs({ user = '', environment = {} }: Service, uid: number): boolean {
  const variables = Object.entries(environment).filter(([name]) => /(UID|USER_?ID)$/i.test(name));
  return [user.split(':')[0], ...variables.map(([, value]) => value)].includes(String(uid));
}

/**
 * Returns the project with the annotation on the services that need it. The services that a command has not selected count too.
 * Otherwise `run` and `up SERVICE` would take the annotation away, and so recreate a service.
 * @param uid that of the user who runs the command, if the nodes see that user's files
 */
export function withKeptIds(project: Project, uid: number | undefined): Project {
  if (uid === undefined || uid === 0) return project;
  const all = { ...project.services, ...project.disabledServices };
  const mountsOf = ({ volumes = [], volumes_from: sources = [] }: Service): readonly Mount[] => [
    ...volumes,
    ...sources.flatMap((entry) => all[entry.split(':')[0] ?? '']?.volumes ?? []),
  ];
  // A named volume with a device is a bind mount.
  const isBind = ({ type, source = '' }: Mount): boolean =>
    type === 'bind' || project.volumes[source]?.driver_opts?.['device'] !== undefined;
  const volumesOf = (service: Service): readonly string[] =>
    mountsOf(service).flatMap((mount) =>
      mount.type === 'volume' && mount.source && !isBind(mount) ? mount.source : [],
    );
  const services = Object.values(all);
  const sharers = (service: Service): readonly Service[] =>
    services.filter((other) => other !== service && volumesOf(other).some((name) => volumesOf(service).includes(name)));
  const keeping = new Set(
    services.filter((service) => runsAs(service, uid) && mountsOf(service).some(isBind) && sharers(service).length > 0),
  );
  // The iteration also visits the entries that it adds.
  for (const service of keeping) for (const other of sharers(service)) keeping.add(other);
  return withServices(project, (service) =>
    keeping.has(service)
      ? { ...service, annotations: { ...service.annotations, [dockerAnnotations.keepId]: 'true' } }
      : service,
  );
}
