/** A service's volumes, secrets and configs, with the claims, Secrets and ConfigMaps behind them. */
import { isUtf8 } from 'node:buffer';
import { existsSync, readFileSync, realpathSync, statSync } from 'node:fs';
import { basename, posix } from 'node:path';
import {
  type ConfigMap,
  type PersistentVolumeClaim,
  type Secret,
  type StringMap,
  volumePerNodeAnnotation,
} from '@flotilla/api';
import { toObjectName, shortHash } from '../../stack-service/names.ts';
import type { FileMount, Mount } from '../../stack-service/stack-service.ts';
import { invalid } from '../loader/document.ts';
import { type Project, readSecretOrConfig } from '../loader/project.ts';
import { parseBytes } from '../loader/scalars.ts';
import type { Service, Mount as ServiceMount } from '../loader/schema.ts';
import { type Context, labelsToAnnotations, projectObjectMetadata } from './context.ts';
import { isGlobalService, namedVolumesOf } from './pinning.ts';

/** The only key of each Secret and ConfigMap, also of an external one. */
export const contentKey = 'content';
const contentMaxBytes = 1024 * 1024;

export function translateStorage(
  name: string,
  service: Service,
  context: Context,
): { mounts: Mount[]; files: FileMount[] } {
  const path = ['services', name, 'volumes'];
  const all = [
    ...(service.volumes ?? []).flatMap((mount) => mountOf(mount, path, context) ?? []),
    ...(service.tmpfs ?? []).map((spec) => tmpfsOf(spec, ['services', name, 'tmpfs'], context)),
    ...(service.shm_size ? [{ type: 'tmpfs', target: '/dev/shm', sizeBytes: service.shm_size } as const] : []),
    ...(service.secrets ?? []).map((reference) => fileOf('secrets', reference, context)),
    ...(service.configs ?? []).map((reference) => fileOf('configs', reference, context)),
  ];
  return { mounts: all.filter((one) => 'type' in one), files: all.filter((one) => 'kind' in one) };
}

/** The namespace already says which project a claim belongs to, so a default name loses its prefix. */
export function volumeClaimName(project: Project, key: string): string {
  const name = project.volumes[key]?.name ?? key;
  return toObjectName(name === `${project.name}_${key}` ? key : name);
}

function mountOf(mount: ServiceMount, path: readonly string[], context: Context): Mount | FileMount | undefined {
  const { type, source, target, volume: options } = mount;
  const common = { target: posix.resolve('/', target), readOnly: mount.read_only || undefined };
  if (type === 'tmpfs') return { type, ...common, sizeBytes: mount.tmpfs?.size || undefined };
  if (type === 'bind') return bindOf(mount, path, context);
  if (type !== 'volume') return context.warn(path, `${target} is ignored: type ${type} is not supported`);
  const volume = { type, ...common, noCopy: options?.nocopy, subPath: options?.subpath };
  if (!source) return volume;

  const { project } = context;
  const { external, driver = 'local', driver_opts: driverOptions = {}, labels } = project.volumes[source] ?? {};
  const { o = '', device } = driverOptions;
  if (driver === 'local' && device !== undefined && o.split(',').includes('bind'))
    return bindOf({ ...mount, source: posix.join(device, options?.subpath ?? '') }, path, context);
  if (driver !== 'local' || Object.keys(driverOptions).length > 0) {
    const key = driver === 'local' ? 'driver_opts' : 'driver';
    context.warn(['volumes', source, key], 'ignored: the volume comes from the default StorageClass');
  }
  const name = volumeClaimName(project, source);
  const isPerNode = Object.values({ ...project.services, ...project.disabledServices }).some(
    (service) => isGlobalService(service) && namedVolumesOf(service).includes(source),
  );
  const claim: PersistentVolumeClaim = {
    apiVersion: 'v1',
    kind: 'PersistentVolumeClaim',
    metadata: projectObjectMetadata(project, name, {
      ...labelsToAnnotations(labels, ['volumes', source, 'labels'], context),
      ...(isPerNode && { [volumePerNodeAnnotation]: 'true' }),
    }),
    spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } },
  };
  if (external) context.addExternal({ kind: 'PersistentVolumeClaim', name });
  else context.addObject(claim);
  return { ...volume, source: name };
}

function bindOf(mount: ServiceMount, path: readonly string[], context: Context): Mount | FileMount | undefined {
  const { source = '', bind } = mount;
  const { project, warn } = context;
  const target = posix.resolve('/', mount.target);
  if (basename(source) === 'docker.sock') return warn(path, `${source} is ignored: there is no Docker Engine`);
  const hostPath = {
    type: 'bind',
    source: posix.resolve(source),
    target,
    readOnly: mount.read_only || undefined,
  } as const;
  if (context.sharesFiles) {
    if (existsSync(source)) return hostPath;
    if (!bind || bind.create_host_path === false) throw invalid(project.positionOf(path), `${source} does not exist`);
    context.addDirectory(source);
    return hostPath;
  }
  // A path outside of the project, such as /etc/localtime, means the node's own.
  if (!`${source}/`.startsWith(`${project.directory}/`)) return hostPath;
  const stats = statSync(source, { throwIfNoEntry: false });
  if (!stats?.isFile() || stats.size > contentMaxBytes) {
    warn(path, `${source} is not copied: it must exist on each node that may run the service`);
    return hostPath;
  }
  if (!mount.read_only) warn(path, `${source} is copied to the cluster, and is read-only there`);
  warnIfOutsideProject(source, path, context);
  const name = addContent({ kind: 'Secret', stem: basename(source), content: readFileSync(source) }, context);
  return { kind: 'Secret', name, key: contentKey, target, mode: stats.mode & 0o111 ? 0o555 : undefined };
}

/** Docker Compose sends no such file to a remote engine, so the user does not expect a stranger's project to name one. */
function warnIfOutsideProject(file: string, path: readonly string[], { project, warn }: Context): void {
  const realPath = realpathSync(file);
  if (posix.relative(realpathSync(project.directory), realPath).startsWith('../'))
    warn(path, `${realPath} is outside the project, and is copied to the cluster`);
}

function tmpfsOf(spec: string, path: readonly string[], { warn }: Context): Mount {
  const [target = '', list = ''] = spec.split(':');
  const options = list.split(',').filter((option) => option !== '' && option !== 'rw' && option !== 'exec');
  const sizeOf = (option: string) =>
    option.startsWith('size=') ? parseBytes(option.slice('size='.length)) : undefined;
  for (const option of options) if (sizeOf(option) === undefined) warn(path, `option ${option} is ignored`);
  return { type: 'tmpfs', target, sizeBytes: options.map(sizeOf).findLast(Boolean) };
}

function fileOf(
  section: 'secrets' | 'configs',
  { source, target = source, mode }: NonNullable<Service['secrets']>[number],
  context: Context,
): FileMount {
  const { project } = context;
  const kind = section === 'secrets' ? 'Secret' : 'ConfigMap';
  const directory = section === 'secrets' ? '/run/secrets' : '/';
  const mount = { kind, key: contentKey, target: posix.resolve(directory, target), mode } as const;
  const { external, name = source, labels, file } = project[section][source] ?? {};
  if (external) {
    context.addExternal({ kind, name: toObjectName(name) });
    return { ...mount, name: toObjectName(name) };
  }
  const content = readSecretOrConfig(project, section, source);
  if (content.length > contentMaxBytes)
    throw invalid(project.positionOf([section, source]), 'is larger than 1 MiB: use a volume');
  if (file !== undefined && !context.sharesFiles) warnIfOutsideProject(file, [section, source], context);
  const annotations = labelsToAnnotations(labels, [section, source, 'labels'], context);
  return { ...mount, name: addContent({ kind, stem: source, content, annotations }, context) };
}

/** Returns the object's name. It has a hash of the content, so that a change replaces the replicas. */
function addContent(
  file: { kind: FileMount['kind']; stem: string; content: Buffer; annotations?: StringMap },
  { project, addObject }: Context,
): string {
  const { kind, stem, content, annotations } = file;
  const base64 = { [contentKey]: content.toString('base64') };
  const name = `${toObjectName(stem)}-${shortHash(content.toString('base64'), 10)}`;
  const common = {
    apiVersion: 'v1',
    metadata: projectObjectMetadata(project, name, annotations),
    immutable: true,
  } as const;
  const object: Secret | ConfigMap =
    kind === 'Secret'
      ? { ...common, kind, data: base64 }
      : {
          ...common,
          kind,
          ...(isUtf8(content) ? { data: { [contentKey]: content.toString() } } : { binaryData: base64 }),
        };
  addObject(object);
  return name;
}
