/**
 * Translates a service's volumes, secrets and configs into mounts, and builds the PersistentVolumeClaims, Secrets and
 * ConfigMaps that back them.
 */
import { isUtf8 } from 'node:buffer';
import { existsSync, readFileSync, realpathSync, statSync } from 'node:fs';
import { basename, posix } from 'node:path';
import {
  type ConfigMap,
  type MountFlag,
  type PersistentVolumeClaim,
  type Secret,
  type StringMap,
  mountFlagNames,
  volumePerNodeAnnotation,
} from '@flotilla/api';
import { toObjectName, shortHash, volumeNameAnnotation } from '../../stack-service/names.ts';
import type { FileMount, Mount } from '../../stack-service/stack-service.ts';
import { invalidFileError } from '../loader/document.ts';
import { type Project, readSecretOrConfig, withServices } from '../loader/project.ts';
import { parseBytes } from '../loader/scalars.ts';
import type { Service, Mount as ServiceMount } from '../loader/schema.ts';
import { type Context, labelsToAnnotations, projectObjectMetadata } from './context.ts';
import { isGlobalService, namedVolumesOf } from './pinning.ts';
import { type Subject, givenEntries, unlessEmpty } from './subject.ts';

/**
 * The data key under which a Secret or ConfigMap stores its content. External Secrets and ConfigMaps must use this key
 * too.
 */
export const contentKey = 'content';
const contentMaxBytes = 1024 * 1024;

export function translateStorage(subject: Subject): { mounts: Mount[]; files: FileMount[] } {
  const { name, service, context } = subject;
  const path = ['services', name, 'volumes'];
  const given = [
    ...(service.volumes ?? []).flatMap((mount) => mountOf(mount, path, context) ?? []),
    ...(givenEntries(service.tmpfs) ?? []).map((spec) => tmpfsOf(spec, subject)),
  ];
  const hasOwnShm = service.ipc !== 'host' && given.every(({ target }) => target !== '/dev/shm');
  const shm = { type: 'tmpfs', target: '/dev/shm', sizeBytes: service.shm_size } as const;
  const all = [
    ...given,
    ...(service.shm_size && hasOwnShm ? [shm] : []),
    ...(service.devices ?? []).flatMap((device) => deviceOf(device, subject) ?? []),
    ...(service.secrets ?? []).map((reference) => fileOf('secrets', reference, context)),
    ...(service.configs ?? []).map((reference) => fileOf('configs', reference, context)),
  ];
  return { mounts: all.filter((one) => 'type' in one), files: all.filter((one) => 'kind' in one) };
}

/**
 * Returns the project with the named volumes and bind mounts that each `volumes_from` stands for. The controller adds the
 * anonymous volumes, because only a node knows an image's VOLUME directories.
 * @throws OperatingError `COMPOSE_INVALID` if the source is not another service
 */
export function withInheritedVolumes(project: Project): Project {
  const services = { ...project.services, ...project.disabledServices };
  const mountsOf = (name: string, chain: readonly string[]): readonly ServiceMount[] => {
    const { volumes = [], volumes_from: sources = [] } = services[name] ?? {};
    const path = ['services', name, 'volumes_from'];
    const inherited = sources.flatMap((entry) => {
      const [source = '', mode] = entry.split(':');
      if (!(source in services) || chain.includes(source))
        throw invalidFileError(project.positionOf(path), `${entry} must be another service of the project`);
      const shared = mountsOf(source, [...chain, name]).filter((mount) => mount.type !== 'tmpfs' && mount.source);
      return shared.map((mount) => ({ ...mount, ...(mode === 'ro' && { read_only: true }) }));
    });
    return [...new Map([...inherited, ...volumes].map((mount) => [mount.target, mount])).values()];
  };
  return withServices(project, (service, name) =>
    service.volumes_from?.length ? { ...service, volumes: mountsOf(name, []) } : service,
  );
}

function deviceOf(device: NonNullable<Service['devices']>[number], subject: Subject): Mount | undefined {
  const { source, target, permissions = 'rwm' } = device;
  const { context, warn, refuse } = subject;
  if (!source.startsWith('/')) return warn('devices', `${source} is ignored: only device files are supported`);
  if (!permissions.includes('r') || !permissions.includes('w'))
    return warn('devices', `${source} is ignored: a device can only be given for both reading and writing`);
  if (context.sharesFiles && !existsSync(source)) refuse('devices', `${source} does not exist`);
  return { type: 'device', source, target: posix.resolve('/', target) };
}

export const dockerVolumeName = (project: Project, key: string): string => project.volumes[key]?.name ?? key;

/** Returns the Docker name that a volume has if the Compose file gives it none. */
export const defaultVolumeName = (project: Project, key: string): string => `${project.name}_${key}`;

/**
 * Returns the PersistentVolumeClaim name for a volume of the Compose file. The project prefix of Docker's default
 * volume name is dropped, because the namespace already identifies the project. So in the project `shop`, the volumes
 * `shop_data` and `data` have the same claim name, and only one of them can be used.
 */
export function volumeClaimName(project: Project, key: string): string {
  const name = dockerVolumeName(project, key);
  return toObjectName(name === defaultVolumeName(project, key) ? key : name);
}

/** @throws OperatingError `COMPOSE_INVALID` if a service mounts another volume that would have the same claim */
function checkClaimIsUnique(project: Project, key: string): void {
  const [name, claim] = [dockerVolumeName(project, key), volumeClaimName(project, key)];
  const rival = Object.values({ ...project.services, ...project.disabledServices })
    .flatMap(namedVolumesOf)
    .find((other) => volumeClaimName(project, other) === claim && dockerVolumeName(project, other) !== name);
  if (rival === undefined) return;
  const problem = `the volumes ${name} and ${dockerVolumeName(project, rival)} would share the claim ${claim}`;
  throw invalidFileError(project.positionOf(['volumes', key]), `${problem}: rename the one that has no data yet`);
}

function mountOf(mount: ServiceMount, path: readonly string[], context: Context): Mount | FileMount | undefined {
  const { type, source, target, volume: options } = mount;
  const common = { target: posix.resolve('/', target), readOnly: mount.read_only || undefined };
  if (type === 'tmpfs')
    return {
      type,
      ...common,
      sizeBytes: mount.tmpfs?.size || undefined,
      mode: toTmpfsMode(mount.tmpfs?.mode),
      flags: tmpfsFlags([]),
    };
  if (type === 'bind') return bindOf(mount, path, context);
  if (type !== 'volume') throw invalidFileError(context.project.positionOf(path), `the type ${type} is not supported`);
  const volume = { type, ...common, noCopy: options?.nocopy, subPath: options?.subpath };
  if (!source) return volume;

  const { project } = context;
  const { external = false, driver: given, driver_opts: driverOptions = {}, labels } = project.volumes[source] ?? {};
  const driver = given || 'local';
  const { o = '', device } = driverOptions;
  const flags = o.split(',');
  if (driver === 'local' && device !== undefined && flags.some((flag) => flag === 'bind' || flag === 'rbind')) {
    const bound = { ...mount, source: posix.join(device, options?.subpath ?? '') };
    const translated = bindOf({ ...bound, ...(flags.includes('ro') && { read_only: true }) }, path, context);
    if (!translated || 'kind' in translated) return translated;
    return { ...translated, flags: unlessEmpty(mountFlagNames.filter((flag) => flags.includes(flag))) };
  }
  if (driver !== 'local' || Object.keys(driverOptions).length > 0) {
    const key = driver === 'local' ? 'driver_opts' : 'driver';
    const advice = 'mount it on the machine and use a bind mount, or create a claim for it and write external: true';
    throw invalidFileError(
      project.positionOf(['volumes', source, key]),
      `not supported, and the data would be kept somewhere else: ${advice}`,
    );
  }
  checkClaimIsUnique(project, source);
  const [name, dockerName] = [volumeClaimName(project, source), dockerVolumeName(project, source)];
  const isShared = external || dockerName !== defaultVolumeName(project, source);
  const isPerNode = Object.values({ ...project.services, ...project.disabledServices }).some(
    (service) => isGlobalService(service) && namedVolumesOf(service).includes(source),
  );
  const claim: PersistentVolumeClaim = {
    apiVersion: 'v1',
    kind: 'PersistentVolumeClaim',
    metadata: projectObjectMetadata(project, name, {
      ...labelsToAnnotations(labels, ['volumes', source, 'labels'], context),
      ...(isShared && { [volumeNameAnnotation]: dockerName }),
      ...(isPerNode && { [volumePerNodeAnnotation]: 'true' }),
    }),
    spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } },
  };
  if (isShared) context.addVolume({ name: dockerName, claim: name, isExternal: external });
  if (external) context.addExternal({ kind: 'PersistentVolumeClaim', name, volume: dockerName });
  else context.addObject(claim);
  return { ...volume, source: name };
}

function bindOf(mount: ServiceMount, path: readonly string[], context: Context): Mount | FileMount | undefined {
  const { source = '', bind } = mount;
  const { project, warn } = context;
  const target = posix.resolve('/', mount.target);
  if (basename(source) === 'docker.sock') return warn(path, `${source} is ignored: there is no Docker Engine`);
  if (bind?.propagation?.endsWith('shared'))
    warn(path, `what the service mounts below ${target} does not appear on the machine`);
  const hostPath = {
    type: 'bind',
    source: posix.resolve(source),
    target,
    readOnly: mount.read_only || undefined,
    mustExist: !bind || bind.create_host_path === false || undefined,
    recursive: bind?.recursive === 'enabled' ? undefined : bind?.recursive,
    followsHost: /(slave|shared)$/.test(bind?.propagation ?? '') || undefined,
  } as const;
  if (context.sharesFiles) {
    if (existsSync(source)) return hostPath;
    if (hostPath.mustExist) throw invalidFileError(project.positionOf(path), `${source} does not exist`);
    context.addDirectory(source);
    return hostPath;
  }
  // A path outside the project directory, such as /etc/localtime, is taken to mean that path on whichever node runs the
  // service.
  if (!`${source}/`.startsWith(`${project.directory}/`)) return hostPath;
  const stats = statSync(source, { throwIfNoEntry: false });
  if (!stats?.isFile() || stats.size > contentMaxBytes) {
    warn(path, `${source} is not copied: it must exist on each node that may run the service`);
    // A node that created the directory would run the service without its files.
    return { ...hostPath, mustExist: true };
  }
  if (!mount.read_only) warn(path, `${source} is copied to the cluster, and is read-only there`);
  checkCopiedFile(source, path, context);
  const copy = buildContent({ kind: 'Secret', stem: basename(source), content: readFileSync(source) }, project);
  context.addObject(copy);
  return {
    kind: 'Secret',
    name: copy.metadata.name,
    key: contentKey,
    target,
    mode: stats.mode & 0o111 ? 0o555 : undefined,
  };
}

/**
 * Warns if a file that will be copied to the cluster is outside the project directory. Docker Compose never sends such
 * files to a remote engine, so a user would not expect a third-party project to upload them.
 * @throws OperatingError `COMPOSE_INVALID` if a symbolic link leads there, which the Compose file does not show
 */
function checkCopiedFile(file: string, path: readonly string[], { project, warn }: Context): void {
  const realPath = realpathSync(file);
  if (!posix.relative(realpathSync(project.directory), realPath).startsWith('../')) return;
  if (file.startsWith(`${project.directory}/`)) {
    const problem = `${file} leads to ${realPath}, which is outside the project and would be copied to the cluster`;
    throw invalidFileError(project.positionOf(path), `${problem}: if you want that, name it in a secret or config`);
  }
  warn(path, `${realPath} is outside the project, and is copied to the cluster`);
}

/** Matches the supported tmpfs options other than `size`. */
const usualTmpfsOption = /^(r[ow]|(no)?exec|(no)?suid|nodev|mode=0*[0-7]{1,4}|[ug]id=\d+|)$/;

/**
 * Returns the mount flags of a tmpfs. As in Docker, `noexec` and `nosuid` are set by default. Each is removed if `exec`
 * or `suid` appears in `options` and is not followed by its negation.
 */
function tmpfsFlags(options: readonly string[]): readonly MountFlag[] | undefined {
  const isLifted = (flag: MountFlag): boolean =>
    options.lastIndexOf(flag.slice('no'.length)) > options.lastIndexOf(flag);
  return unlessEmpty(mountFlagNames.filter((flag) => !isLifted(flag)));
}

/** Many files have a decimal 777 or 1777 where they mean the octal number, so these get the default. */
function toTmpfsMode(mode = 0): number | undefined {
  return [0, 777, 1777].includes(mode) ? undefined : mode & 0o7777;
}

function toOwner({ uid, gid }: Record<'uid' | 'gid', string | undefined>): Mount['owner'] {
  return uid || gid ? { uid: Number(uid ?? 0), gid: Number(gid ?? 0) } : undefined;
}

function tmpfsOf(spec: string, { warn, refuse }: Subject): Mount {
  const [target = '', list = ''] = spec.split(':');
  const options = list.split(',').filter((option) => !usualTmpfsOption.test(option));
  if (options.some((option) => option.startsWith('mode=')))
    refuse('tmpfs', 'the mode must be an octal number up to 7777');
  const [mode, uid, gid] = ['mode', 'uid', 'gid'].map(
    (name) => new RegExp(`.*,${name}=(\\d+),`).exec(`,${list},`)?.[1],
  );
  const sizeOf = (option: string) =>
    option.startsWith('size=') ? parseBytes(option.slice('size='.length)) : undefined;
  for (const option of options) if (sizeOf(option) === undefined) warn('tmpfs', `option ${option} is ignored`);
  const readOnly = list.split(',').includes('ro') || undefined;
  return {
    type: 'tmpfs',
    target: posix.resolve('/', target),
    readOnly,
    sizeBytes: options.map(sizeOf).findLast(Boolean),
    mode: mode === undefined ? undefined : Number.parseInt(mode, 8),
    owner: toOwner({ uid, gid }),
    flags: tmpfsFlags(list.split(',')),
  };
}

function fileOf(
  section: 'secrets' | 'configs',
  { source, target = source, mode, uid, gid }: NonNullable<Service['secrets']>[number],
  context: Context,
): FileMount {
  const { project } = context;
  const kind = section === 'secrets' ? 'Secret' : 'ConfigMap';
  const directory = section === 'secrets' ? '/run/secrets' : '/';
  if (![uid, gid].every((id = '') => /^\d*$/.test(id)))
    throw invalidFileError(project.positionOf([section, source]), 'the uid and gid of its file must be numbers');
  const mount = {
    kind,
    key: contentKey,
    target: posix.resolve(directory, target),
    mode,
    owner: toOwner({ uid, gid }),
  } as const;
  const { external, name = source, file } = project[section][source] ?? {};
  if (external) {
    context.addExternal({ kind, name: toObjectName(name) });
    return { ...mount, name: toObjectName(name) };
  }
  const object = buildSecretOrConfig(section, source, context);
  if (file !== undefined && !context.sharesFiles) checkCopiedFile(file, [section, source], context);
  context.addObject(object);
  return { ...mount, name: object.metadata.name };
}

export function buildSecretOrConfig(
  section: 'secrets' | 'configs',
  source: string,
  context: Pick<Context, 'project' | 'warn'>,
): Secret | ConfigMap {
  const { project } = context;
  const content = readSecretOrConfig(project, section, source);
  if (content.length > contentMaxBytes)
    throw invalidFileError(project.positionOf([section, source]), 'is larger than 1 MiB: use a volume');
  const annotations = labelsToAnnotations(project[section][source]?.labels, [section, source, 'labels'], context);
  return buildContent(
    { kind: section === 'secrets' ? 'Secret' : 'ConfigMap', stem: source, content, annotations },
    project,
  );
}

export const withoutContentHash = (name: string): string => name.replace(/-[0-9a-f]{10}$/, '');

/**
 * Builds an immutable Secret or ConfigMap. Its name includes a hash of the content, so that changing the content
 * replaces the service's pods.
 */
function buildContent(
  file: { kind: FileMount['kind']; stem: string; content: Buffer; annotations?: StringMap },
  project: Project,
): Secret | ConfigMap {
  const { kind, stem, content, annotations } = file;
  const base64 = { [contentKey]: content.toString('base64') };
  const name = `${toObjectName(stem)}-${shortHash(content.toString('base64'), 10)}`;
  const common = {
    apiVersion: 'v1',
    metadata: projectObjectMetadata(project, name, annotations),
    immutable: true,
  } as const;
  return kind === 'Secret'
    ? { ...common, kind, data: base64 }
    : {
        ...common,
        kind,
        ...(isUtf8(content) ? { data: { [contentKey]: content.toString() } } : { binaryData: base64 }),
      };
}
