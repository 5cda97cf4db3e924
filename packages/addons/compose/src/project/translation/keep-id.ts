/**
 * A service that runs as the user beside a bind mount keeps the user's ids, and the node prepares its named volumes for that. The services that
 * share those volumes must then keep the ids too, whichever starts first, so they all get the annotation that asks for it.
 */
import { dockerAnnotations } from '@flotilla/api';
import { type Project, withServices } from '../loader/project.ts';
import type { Mount, Service } from '../loader/schema.ts';
import { volumeClaimName } from './storage.ts';

const withAnnotation = (service: Service): Service => ({
  ...service,
  annotations: { ...service.annotations, [dockerAnnotations.keepId]: 'true' },
});

const hasAnnotation = ({ annotations, labels }: Service): boolean =>
  ({ ...annotations, ...labels })[dockerAnnotations.keepId] === 'true';

/**
 * Gives the annotation to the services with `userns_mode: keep-id`. As in Podman, they also run as the user unless they have a `user`:
 * the files of their root would belong to a subordinate id.
 * @param user `UID:GID`; undefined unless the nodes are an ordinary user's, on this machine
 */
export function applyUserNamespaceMode(project: Project, user: string | undefined): Project {
  return withServices(project, (service) =>
    service.userns_mode === 'keep-id'
      ? withAnnotation({ ...service, ...(user && !service.user && { user }) })
      : service,
  );
}

/** A user's name, and the image's own user, are known only to the node. */
function runsAs({ user = '', environment = {} }: Service, uid: number): boolean {
  const variables = Object.entries(environment).filter(([name]) => /(UID|USER_?ID)$/i.test(name));
  return [user.split(':')[0], ...variables.map(([, value]) => value)].includes(String(uid));
}

/** Returns the functions that tell what the services of a project mount, and which of them keep the ids of the user `uid`. */
function inspectMounts(project: Project, uid: number) {
  const all = { ...project.services, ...project.disabledServices };
  const mountsOf = ({ volumes = [], volumes_from: sources = [] }: Service): readonly Mount[] => [
    ...volumes,
    ...sources.flatMap((entry) => all[entry.split(':')[0] ?? '']?.volumes ?? []),
  ];
  // A named volume with a device is a bind mount.
  const isBind = ({ type, source = '' }: Mount): boolean =>
    type === 'bind' || project.volumes[source]?.driver_opts?.['device'] !== undefined;
  const hasBind = (service: Service): boolean => mountsOf(service).some(isBind);
  return {
    all,
    hasBind,
    volumesOf: (service: Service): readonly string[] =>
      mountsOf(service).flatMap((mount) =>
        mount.type === 'volume' && mount.source && !isBind(mount) ? mount.source : [],
      ),
    keepsIds: (service: Service): boolean =>
      service.userns_mode === 'keep-id' || hasAnnotation(service) || (runsAs(service, uid) && hasBind(service)),
  };
}

/**
 * Returns the project with the annotation on the services that need it. The services that a command has not selected count too.
 * Otherwise `run` and `up SERVICE` would take the annotation away, and so restart a service.
 * @param uid that of the user who runs the command, if the nodes see that user's files
 */
export function withKeptIds(project: Project, uid: number | undefined): Project {
  if (uid === undefined || uid === 0) return project;
  const { all, volumesOf, keepsIds } = inspectMounts(project, uid);
  const services = Object.values(all);
  const sharers = (service: Service): readonly Service[] =>
    services.filter((other) => other !== service && volumesOf(other).some((name) => volumesOf(service).includes(name)));
  const keeping = new Set(services.filter((service) => keepsIds(service) && sharers(service).length > 0));
  // The iteration also visits the entries that it adds.
  for (const service of keeping) for (const other of sharers(service)) keeping.add(other);
  return withServices(project, (service) => (keeping.has(service) ? withAnnotation(service) : service));
}

interface OneOffChange {
  /** The project as its file has it. */
  readonly original: Project;
  /** The service that the flags of `run` have changed. */
  readonly name: string;
  /** That of the user who runs the command, if the nodes see that user's files. */
  readonly uid: number | undefined;
  readonly warn: (message: string) => void;
}

/**
 * The flags of `run` can make a container keep the user's ids although its service does not, or give one that keeps them another service's
 * volume. The node would then convert the owners in its volumes for good, even under a running service. Returns the changed project with the
 * annotation that forbids that for the volumes of others.
 */
export function protectVolumesOfServices(changed: Project, { original, name, uid, warn }: OneOffChange): Project {
  const [oneOff, service] = [changed.services[name], original.services[name]];
  if (uid === undefined || uid === 0 || !oneOff || !service) return changed;
  const { hasBind, volumesOf, keepsIds } = inspectMounts(changed, uid);
  const hasOtherUser = oneOff.user !== service.user || runsAs(oneOff, uid) !== runsAs(service, uid);
  const hasOtherVolume = volumesOf(oneOff).some((volume) => !volumesOf(service).includes(volume));
  if (!hasOtherUser && !hasOtherVolume && hasBind(oneOff) === hasBind(service)) return changed;
  const { all } = inspectMounts(withKeptIds(original, uid), uid);
  const isProtected = (volume: string): boolean => {
    const users = Object.entries(all).filter(([, other]) => volumesOf(other).includes(volume));
    // A volume that no service of the file mounts may be another project's.
    if (users.length === 0) return true;
    return !users.every(([key, other]) => keepsIds(other) || runsAs(other, uid) || (key === name && !hasOtherUser));
  };
  const volumes = [...new Set(volumesOf(oneOff))].filter(isProtected);
  if (volumes.length === 0) return changed;
  if (keepsIds(oneOff))
    warn(
      `a volume's owners are not converted for \`run\`, so uid ${uid} and root may have changed places in ${volumes.join(', ')}`,
    );
  const claims = volumes.map((volume) => volumeClaimName(changed, volume)).join();
  const annotations = { ...oneOff.annotations, [dockerAnnotations.protectedClaims]: claims };
  return withServices(changed, (other, key) => (key === name ? { ...other, annotations } : other));
}
